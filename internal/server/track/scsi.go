package track

import (
	"encoding/binary"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/features"
)

// A pass-through command has no sectors that could be recorded, so one that may change the medium ends
// the session. A SCSI command is judged by its operation code. If that cannot be read, every command
// that sends data ends the session.

var (
	// harmlessCommands send data, but leave the medium as it is: MODE SELECT (6 and 10), SEND DIAGNOSTIC,
	// LOG SELECT and PERSISTENT RESERVE OUT.
	harmlessCommands = []int32{0x15, 0x55, 0x1d, 0x4c, 0x5f}
	// erasingCommands change the medium even without data: FORMAT UNIT, SANITIZE and WRITE SAME (16).
	erasingCommands = []int32{0x04, 0x48, 0x93}
	// ataCommands are ATA PASS-THROUGH (12 and 16), with the offsets of the ATA command and the log address.
	ataCommands = []struct {
		label        string
		code         int32
		command, log int16
	}{{"ata12", 0xa1, 9, 5}, {"ata16", 0x85, 14, 8}}
)

const (
	commandBytes = 16
	// smartctl reads temperatures and error recovery settings by sending an SCT command with ataSMART.
	// An SCT command can also fill sectors with a pattern. The programs cannot read the data that would
	// show this, and notice it only if the pattern follows in sctDataLog.
	ataSMART   = 0xb0
	sctDataLog = 0xe1
)

// findSCSICommand returns the distance from a request of a SCSI disk to its command, or 0 if the
// programs cannot read the command.
func findSCSICommand(cache *btf.Cache, kernel *btf.Spec) int32 {
	var request *btf.Struct
	if kernel.TypeByName("request", &request) != nil || features.HaveProgramHelper(ebpf.RawTracepoint, asm.FnProbeReadKernel) != nil {
		return 0
	}
	specs := []*btf.Spec{kernel}
	if module, err := cache.Module("scsi_mod"); err == nil {
		specs = append(specs, module)
	}
	for _, spec := range specs {
		for path, size := range map[string]int{"scsi_cmnd.cmnd": 32, "scsi_cmnd.req.__cmd": 16} { // since and before Linux 5.18
			k := kernelTypes{spec: spec}
			if offset := k.offset(path, size); k.err == nil {
				return int32(request.Size) + int32(offset) // the driver's data follows the request
			}
		}
	}
	return 0
}

// judgeSCSICommand jumps to the label "return" if a pass-through request to a SCSI disk is harmless, and
// to "write" if it is not. For other disks it continues. It uses commandBytes of the stack from the word buffer.
func judgeSCSICommand(f *function, k *kernelTypes, request, op, gendisk asm.Register, buffer int16) {
	if k.scsiCommand == 0 {
		return
	}
	loadByte := func(i int16) asm.Instruction { return asm.LoadMem(r1, stack, buffer*8+i, asm.Byte) }
	f.do(asm.JLT.Imm(op, opDriverIn, "other"), asm.JGT.Imm(op, opDriverOut, "other"),
		asm.LoadMem(r1, gendisk, k.offset("gendisk.disk_name", nameBytes), asm.Half),
		asm.JNE.Imm(r1, int32(binary.NativeEndian.Uint16([]byte("sd"))), "other"),
		mov(r1, stack), asm.Add.Imm(r1, int32(buffer)*8), asm.Mov.Imm(r2, commandBytes), mov(r3, request), asm.Add.Imm(r3, k.scsiCommand),
		asm.FnProbeReadKernel.Call(), asm.JNE.Imm(r0, 0, "other"), loadByte(0))
	for _, code := range erasingCommands {
		f.do(asm.JEq.Imm(r1, code, "write"))
	}
	f.do(asm.JEq.Imm(op, opDriverIn, "return"))
	for _, code := range harmlessCommands {
		f.do(asm.JEq.Imm(r1, code, "return"))
	}
	for _, c := range ataCommands {
		f.do(asm.JNE.Imm(r1, c.code, "not "+c.label), loadByte(c.command), asm.JNE.Imm(r1, ataSMART, "write"),
			loadByte(c.log), asm.JEq.Imm(r1, sctDataLog, "write"), asm.Ja.Label("return"))
		f.label("not " + c.label)
	}
	f.do(asm.Ja.Label("write"))
	f.label("other")
}

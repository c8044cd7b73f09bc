package track

import (
	"fmt"

	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
)

// A call takes its arguments in r1 to r5, returns its result in r0, and preserves only r6 to r9.
const (
	r0, r1, r2, r3, r4 = asm.R0, asm.R1, asm.R2, asm.R3, asm.R4
	r6, r7, r8, r9     = asm.R6, asm.R7, asm.R8, asm.R9
	stack              = asm.RFP
)

// The stack of each function begins with the key of a lookup. Its variables follow.
const (
	stackKey = -1 - iota
	stackVariables
)

// A function collects the instructions of an eBPF function. Its labels are local, and "return" is predefined.
type function struct {
	code    asm.Instructions
	name    string
	pending string // the label of the next instruction
}

// define returns a global function of integers. The kernel verifies such a function once, and not
// for each turn of its caller's loop.
func define(name string, parameters int, body func(*function)) asm.Instructions {
	f := &function{name: name, pending: name}
	body(f)
	f.label("return")
	f.do(asm.Mov.Imm(r0, 0), asm.Return())
	integer := &btf.Int{Name: "u64", Size: 8}
	signature := &btf.FuncProto{Return: integer}
	for i := range parameters {
		signature.Params = append(signature.Params, btf.FuncParam{Name: fmt.Sprint("r", i+1), Type: integer})
	}
	f.code[0] = btf.WithFuncMetadata(f.code[0], &btf.Func{Name: name, Type: signature, Linkage: btf.GlobalFunc})
	return f.code
}

func (f *function) label(name string) { f.pending = f.name + "." + name }

func (f *function) do(code ...asm.Instruction) {
	for _, ins := range code {
		if ins.OpCode.Class().IsJump() && !ins.IsFunctionCall() && ins.Reference() != "" {
			ins = ins.WithReference(f.name + "." + ins.Reference())
		}
		if f.pending != "" {
			ins, f.pending = ins.WithSymbol(f.pending), ""
		}
		f.code = append(f.code, ins)
	}
}

// lookup sets r0 to the value of key in the map r1, or jumps to the label missing.
func (f *function) lookup(key asm.Register, size asm.Size, missing string) {
	f.do(asm.StoreMem(stack, stackKey*8, key, size), mov(r2, stack), asm.Add.Imm(r2, stackKey*8),
		asm.FnMapLookupElem.Call(), asm.JEq.Imm(r0, 0, missing))
}

// findDisk sets r0 to the map of the device with a sequence number, or jumps to the label missing.
func (f *function) findDisk(sequence asm.Register, missing string) {
	f.do(mov(r2, sequence), asm.LoadMapPtr(r1, 0).WithReference(queuesMap))
	f.lookup(r2, asm.DWord, missing)
}

// findRow sets r0 to row r2 of a disk's map.
func (f *function) findRow(disk asm.Register) {
	f.do(mov(r1, disk))
	f.lookup(r2, asm.Word, "return")
}

// findHeader sets r0 to the header of a disk's map.
func (f *function) findHeader(disk asm.Register) {
	f.do(asm.Mov.Imm(r2, 0))
	f.findRow(disk)
}

// increment adds 1 to a word of the header r0.
func (f *function) increment(word int16) {
	f.do(asm.Mov.Imm(r1, 1), atomically(asm.FetchAdd, r0, word, r1))
}

func (f *function) loadRound(dst asm.Register) {
	f.do(asm.LoadMapValue(dst, 0, 0).WithReference(stateMap), load(dst, dst, stateRound))
}

func mov(dst, src asm.Register) asm.Instruction { return asm.Mov.Reg(dst, src) }

func load(dst, base asm.Register, word int16) asm.Instruction {
	return asm.LoadMem(dst, base, word*8, asm.DWord)
}

func store(base asm.Register, word int16, src asm.Register) asm.Instruction {
	return asm.StoreMem(base, word*8, src, asm.DWord)
}

// atomically applies op to a word. Only operations that fetch the old value are memory barriers.
func atomically(op asm.AtomicOp, base asm.Register, word int16, src asm.Register) asm.Instruction {
	ins := op.Mem(base, src, asm.DWord, word*8)
	ins.Constant = int64(op >> 8) // Without this, cilium/ebpf 0.22 encodes every operation as an addition.
	return ins
}

// field loads a field of the kernel's structure at base.
func (k *kernelTypes) field(dst, base asm.Register, path string, size asm.Size) asm.Instruction {
	return asm.LoadMem(dst, base, k.offset(path, size.Sizeof()), size)
}

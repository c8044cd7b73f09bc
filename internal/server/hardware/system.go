// Package hardware finds a server's disks and other hardware, and describes a VM that can replace it.
// It needs neither udev nor other programs, so it also works in a rescue system.
package hardware

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootloader"
)

// System is a computer, as its files show it. The zero value is this computer.
type System struct {
	Root string // the directory that has sys, proc and dev
}

// Path returns where one of the system's files is for this process.
func (s System) Path(name string) string { return filepath.Join(cmp.Or(s.Root, "/"), name) }

// Text returns the content of a file without surrounding white space, or "" if it cannot be read.
func (s System) Text(name string) string {
	text, _ := os.ReadFile(s.Path(name))
	return strings.TrimSpace(string(text))
}

// Has reports whether a file exists.
func (s System) Has(name string) bool {
	_, err := os.Stat(s.Path(name))
	return err == nil
}

// Glob returns the system's own names of the files that match valid, absolute patterns.
func (s System) Glob(patterns ...string) (names []string) {
	for _, pattern := range patterns {
		matches, _ := fs.Glob(os.DirFS(s.Path("/")), pattern[1:])
		for _, m := range matches {
			names = append(names, "/"+m)
		}
	}
	return names
}

// Hardware describes the computer, apart from its disks.
func (s System) Hardware() (server.Hardware, error) { return s.HardwareWithoutReading(nil) }

// HardwareWithoutReading is like Hardware, but does not look for the boot loader on the excluded disks.
func (s System) HardwareWithoutReading(excluded []server.Disk) (server.Hardware, error) {
	id, err := s.ID()
	if err != nil {
		return server.Hardware{}, err
	}
	var kib uint64
	if _, err := fmt.Sscanf(s.Text("/proc/meminfo"), "MemTotal: %d", &kib); err != nil {
		return server.Hardware{}, &redoubt.Error{Op: "read the memory size from", Object: "/proc/meminfo", Err: err, Hint: "mount proc at /proc"}
	}
	h := server.Hardware{
		ID: id, Memory: roundMemory(kib << 10), NICs: s.nics(),
		CPUs: max(1, len(s.Glob("/sys/devices/system/cpu/cpu[0-9]*/topology"))), // offline processors have none
		UEFI: s.Has("/sys/firmware/efi"),
		// A masked unit is empty.
		ReportsBoot: s.Text("/etc/systemd/system/sysinit.target.wants/redoubt-server-report.service") != "",
	}
	if current := s.efiVariable("BootCurrent" + efiGlobal); len(current) == 2 {
		h.BootEntry = s.efiVariable(fmt.Sprintf("Boot%04X", binary.LittleEndian.Uint16(current)) + efiGlobal)
	}
	isSet := func(name string) bool { return bytes.HasPrefix(s.efiVariable(name), []byte{1}) }
	if h.SecureBoot = isSet("SecureBoot"+efiGlobal) && !isSet("MokSBStateRT"+efiShim); h.SecureBoot {
		level := s.efiVariable("SbatLevelRT" + efiShim)
		h.Revocations = string(level[:min(len(level), bootloader.MaxRevocations)])
	}
	h.BootDevice, err = s.bootDevice(h.UEFI, excluded)
	return h, err
}

// roundMemory estimates the installed memory from the usable memory, which differs with each kernel.
func roundMemory(usable uint64) uint64 {
	step := max(128<<20, uint64(1)<<bits.Len64(usable-1)/16)
	return (usable + step - 1) / step * step
}

// The names of UEFI variables end with the GUID of their owner.
const (
	efiGlobal = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	efiShim   = "-605dab50-e046-4300-abb6-3dd810dd8b23"
)

func (s System) efiVariable(name string) []byte {
	const attributes = 4
	value, err := os.ReadFile(s.Path("/sys/firmware/efi/efivars/" + name))
	if err != nil || len(value) <= attributes {
		return nil
	}
	return value[attributes:]
}

// ESP returns where the EFI system partition is mounted, or "".
func (s System) ESP() string {
	for _, dir := range []string{"/boot/efi", "/efi", "/boot"} {
		if s.Has(dir+"/EFI") && s.MountedAt(dir) != "" { // in this order, to trigger an automount
			return dir
		}
	}
	return ""
}

func (s System) bootDevice(uefi bool, excluded []server.Disk) (string, error) {
	var likely []string
	for _, dir := range []string{s.ESP(), "/boot", "/"} {
		likely = append(likely, s.Beneath(s.MountedAt(dir))...)
	}
	first := cmp.Or(likely...)
	if uefi {
		return first, nil
	}
	disks, err := s.DisksWithoutReading(excluded)
	for _, d := range disks {
		likely = append(likely, d.Device)
	}
	for _, d := range excluded {
		likely = slices.DeleteFunc(likely, func(name string) bool { return name == d.Device })
	}
	if i := slices.IndexFunc(likely, func(name string) bool { return hasBootCode(s.Path("/dev/" + name)) }); i >= 0 {
		return likely[i], err
	}
	return first, err
}

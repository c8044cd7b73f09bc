package servertest

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"unicode/utf16"
)

// The revocation lists of Debian's shims 15.8 and 16.1.
const (
	OldRevocations = "sbat,1,2024010900\nshim,4\ngrub,3\ngrub.debian,4\n"
	NewRevocations = "sbat,1,2025021800\nshim,4\ngrub,5\n"
)

// Shim returns the headers and the SBAT sections of a signed shim that installs a revocation list.
func Shim(revocations string) []byte { return efiProgram("shim,4", revocations) }

// GRUB returns the headers and the SBAT section of a signed GRUB.
func GRUB(generation string) []byte { return efiProgram("grub,"+generation, "") }

func efiProgram(component, revocations string) []byte {
	const header, sections, names, sbat, level = 64, 328, 448, 512, 1024
	le, b := binary.LittleEndian, make([]byte, 1536)
	for off, text := range map[int]string{0: "MZ", header: "PE", sections: ".sbat", sections + 40: "/4", names + 4: ".sbatlevel",
		sbat: "sbat,1,SBAT Version\n" + component + ",Vendor\n", level + 12: revocations} {
		copy(b[off:], text)
	}
	for off, n := range map[int]uint16{0x3c: header, header + 6: 2, header + 12: names, header + 20: 240, header + 24: 0x20b, header + 24 + 148: 8,
		sections + 16: 512, sections + 20: sbat, sections + 56: 512, sections + 60: level, level + 4: 8} {
		le.PutUint16(b[off:], n)
	}
	return b
}

// BootEntry returns an EFI_LOAD_OPTION that names a file.
func BootEntry(path string) []byte {
	name, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(path+"\x00"))) // A slice of numbers is valid.
	option := append([]byte{1, 0, 0, 0, byte(len(name) + 8), 0, 'd', 0, 0, 0, 4, 4, byte(len(name) + 4), 0}, name...)
	return append(option, 0x7f, 0xff, 4, 0)
}

// BootDisk returns a disk of 1 MiB, whose only partition has these files beneath EFI. It needs mtools.
func BootDisk(t testing.TB, files map[string][]byte) []byte {
	dir := t.TempDir()
	for name, data := range files {
		path := filepath.Join(dir, "EFI", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("sh", "-c", "mformat -C -T 1984 -h 2 -s 32 -i esp :: && mcopy -s -i esp EFI ::/ && cat esp")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	partition, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	disk := make([]byte, 1<<20)
	disk[446+4], disk[446+8], disk[510], disk[511] = 0xef, 64, 0x55, 0xaa
	binary.LittleEndian.PutUint32(disk[446+12:], 1984)
	copy(disk[64*512:], partition)
	return disk
}

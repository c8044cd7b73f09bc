package hardware

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// signatures says where the formats that can occupy a whole disk keep their identifiers.
var signatures = []struct {
	format       string
	magicAt      int64
	magic        string
	idAt, idSize int64
}{
	{"md", 4096, "\xfc\x4e\x2b\xa9", 4096 + 168, 16}, // of the member, not of the array
	{"lvm", 512, "LABELONE", 512 + 32, 32},
	{"luks", 0, "LUKS\xba\xbe", 168, 36},
	{"gpt", 512, "EFI PART", 512 + 56, 16},
	{"gpt", 4096, "EFI PART", 4096 + 56, 16},
	{"mbr", 510, "\x55\xaa", 440, 4},
	{"xfs", 0, "XFSB", 32, 16},
	{"swap", 4086, "SWAPSPACE2", 1036, 16},
	{"ext", 1080, "\x53\xef", 1128, 16},
	{"btrfs", 65536 + 64, "_BHRfS_M", 65536 + 267, 16}, // of the member
}

// contentID returns "" if the disk is blank, unreadable or in an unknown format.
func contentID(node string) string {
	f, err := os.Open(node)
	if err != nil {
		return ""
	}
	defer f.Close()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // this only saves the read-ahead
	for _, s := range signatures {
		if readAt(f, s.magicAt, int64(len(s.magic))) != s.magic {
			continue
		}
		if id := readAt(f, s.idAt, s.idSize); strings.Trim(id, "\x00") != "" {
			return fmt.Sprintf("%s:%x", s.format, id)
		}
	}
	return ""
}

// hasBootCode reports whether a BIOS would find GRUB on the disk.
func hasBootCode(node string) bool {
	f, err := os.Open(node)
	if err != nil {
		return false
	}
	defer f.Close()
	return strings.Contains(readAt(f, 0, 440), "GRUB")
}

func readAt(f *os.File, off, size int64) string {
	b := make([]byte, size)
	if _, err := f.ReadAt(b, off); err != nil {
		return ""
	}
	return string(b)
}

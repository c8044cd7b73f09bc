package blockdev

import (
	"bytes"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// formats are what files of virtual machines begin with, or end with, that hold
// a disk in a form of their own.
var formats = []struct {
	name, qemu string // as people and as qemu-img call it
	at         int64  // negative: from the end
	magic      string
}{
	{"qcow2", "qcow2", 0, "QFI\xfb"},
	{"VMDK", "vmdk", 0, "KDMV"},
	{"VMDK", "vmdk", 0, "COWD"},
	{"VMDK", "vmdk", 0, "# Disk DescriptorFile"},
	{"VDI", "vdi", 64, "\x7f\x10\xda\xbe"},
	{"VHDX", "vhdx", 0, "vhdxfile"},
	{"VHD", "vpc", 0, "conectix"},
	{"VHD", "vpc", -512, "conectix"}, // of fixed size: a raw disk and a footer
	{"QED", "qed", 0, "QED\x00"},
	{"Parallels", "parallels", 0, "WithoutFreeSpace"},
	{"Parallels", "parallels", 0, "WithouFreSpacExt"},
}

// CheckRaw returns an error that wraps redoubt.ErrInvalid if the content is that
// of a virtual machine's disk in a format of its own, whose bytes are not the
// disk's. Ask it before the disk is served for the first time only: later its
// clients may have written anything.
func (im *Image) CheckRaw() error {
	size, err := im.Measure()
	if err != nil {
		return err
	}
	for _, f := range formats {
		at := f.at
		if at < 0 {
			at += int64(size)
		}
		got := make([]byte, len(f.magic))
		if at < 0 || uint64(at)+uint64(len(got)) > size {
			continue
		}
		if err := im.ReadAt(got, uint64(at)); err != nil {
			return err
		}
		if bytes.Equal(got, []byte(f.magic)) {
			return &redoubt.Error{Op: "open disk", Object: im.path, Err: fmt.Errorf("the image is in %s format, but Redoubt needs a raw image: %w", f.name, redoubt.ErrInvalid),
				Hint: fmt.Sprintf("convert the image with: qemu-img convert -f %s -O raw %s NEW; if it is already raw and only looks like this format, set format: raw in the disk's configuration, or use --raw", f.qemu, im.path)}
		}
	}
	return nil
}

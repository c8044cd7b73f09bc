package storage

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestRawImageOfAnOddSizeIsWritable(t *testing.T) {
	if _, err := exec.LookPath("qemu-nbd"); err != nil {
		t.Skip("needs qemu-nbd")
	}
	const size = 1<<20 + 2048
	path := t.TempDir() + "/image"
	var k libvirtxml.DomainDisk
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size),
		k.Unmarshal("<disk type='file'><driver type='raw'/><source file='"+path+"'/><target dev='vda'/></disk>")); err != nil {
		t.Fatal(err)
	}
	d, err := NewHost(libvirt.New(path+".none"), "").Open(t.Context(), k, true)
	if err == nil {
		err = errors.Join(d.WriteAt(append(make([]byte, 511), 'x'), size-512), d.Sync(), d.Close())
	}
	if got, _ := os.ReadFile(path); err != nil || len(got) != size || got[size-1] != 'x' {
		t.Errorf("the image has %d bytes after a write to its end: %v", len(got), err)
	}
}

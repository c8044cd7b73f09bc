package home

import (
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestBackingFileOfASavedVM(t *testing.T) {
	backedBy := func(path string) (disk libvirtxml.DomainDisk) {
		if err := disk.Unmarshal(`<disk type="file"><source file="/top"/><target dev="vda"/>
			<backingStore type="file"><format type="raw"/><source file="` + path + `"/><backingStore/></backingStore></disk>`); err != nil {
			t.Fatal(err)
		}
		if path == "" {
			disk.BackingStore = disk.BackingStore.BackingStore
		}
		return disk
	}
	undeclared := libvirtxml.DomainDisk{Source: backedBy("").Source}
	if differingLayer(backedBy(""), undeclared) == "" {
		t.Error("the definition may hide the backing file that the image names")
	}
	for defined, want := range map[string]string{"/base": "", "/other": "/other", "": "without its backing file"} {
		config := &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{Disks: []libvirtxml.DomainDisk{backedBy(defined)}}}
		if got := pendingImage(&libvirt.Domain{State: libvirt.Off, Saved: true, Config: config}, backedBy("/base")); got != want {
			t.Errorf("with %s in the definition: got %q, want %q", defined, got, want)
		}
	}
}

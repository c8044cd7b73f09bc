package systest

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A runner would show the guest the whole export. So would the connection that the host adds after a start.
func TestSlicedExportIsReported(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.on(b.at, "vm", "protect", vmName)
	const slice = "<slices><slice type='storage' offset='4096' size='77824'/></slices>"
	b.at.DefineXML(strings.Replace(b.at.Virsh("dumpxml", vmName), "</source>", slice+"</source>", 1))
	b.at.Virsh("start", vmName, "--paused")
	_, _ = b.try(b.at, "vm", "protect", vmName, "--no-wait") // it must not change the disk, whatever it answers
	b.awaitHealthWith("has a slice")
	if info := b.at.Virsh("domblkinfo", vmName, "vda"); !strings.Contains(info, "77824") {
		t.Errorf("the running guest has lost the slice: %s", info)
	}
	if !strings.Contains(b.at.Virsh("dumpxml", vmName, "--inactive"), "77824") {
		t.Error("the definition has lost the slice")
	}
}

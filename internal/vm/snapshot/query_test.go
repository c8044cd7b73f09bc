package snapshot

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// QEMU 7.2 crashes, and loses the pulled data, if its nodes are listed as a block pull ends.
func TestInspectionSparesBlockPulls(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize))
		b.start()
		b.write(block(0), 7)
		var stop atomic.Bool
		var inspectors sync.WaitGroup
		defer inspectors.Wait()
		defer stop.Store(true)
		for range 3 {
			inspectors.Go(func() {
				for m := New(b.m.o); !stop.Load(); {
					m.Unchanged(t.Context(), "", b.names)
					_, _ = m.Interference(t.Context(), b.names) // it fails while the disk is switched
				}
			})
		}
		for i := range 25 {
			b.Virsh("snapshot-create-as", b.vm, fmt.Sprint("overlay", i), "--disk-only", "--no-metadata")
			b.Virsh("blockpull", b.vm, "vda", "--wait")
		}
		stop.Store(true)
		c := b.cut("")
		b.wantData(c, block(0), 7)
		b.finish(c)
	})
}

func TestNodesAreNotListedDuringAPull(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		base, top := h.NewDisk("base", "raw", 32<<20), h.NewDisk("top", "qcow2", 32<<20) // a small one is pulled despite the limit
		h.Run("qemu-img", "rebase", "-u", "-F", "raw", "-b", base.Path, top.Path)
		b := newBed(t, h, top)
		list := func() error {
			return b.m.o.Libvirt.Session(t.Context(), "inspect VM", b.m.o.UUID, func(s *libvirt.Session) error {
				_, err := listAllNodes(s)
				return err
			})
		}
		b.start()
		b.must(list())
		b.Virsh("blockpull", b.vm, "vda", "--bandwidth", "1", "--bytes")
		if err := list(); !errors.Is(err, errPulling) {
			t.Error("listing the nodes during the pull returned", err)
		}
	})
}

func TestCutsBelowAFilter(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize))
		b.DefineXML(strings.Replace(b.Virsh("dumpxml", b.vm), "type='qcow2'", "type='qcow2' copy_on_read='on'", 1))
		b.start()
		first := b.finish(b.cut(""))
		b.wantUnchanged(first, true)
		b.write(block(0), 7)
		b.wantUnchanged(first, false)
		b.finish(b.wantChanges(b.cut(first), true, block(0)))
	})
}

// Removing a layer that is smaller than its base uncovers data without any write.
func TestCutsAfterALayerHasLeft(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		base, small, top := h.NewDisk("base", "qcow2", diskSize), h.NewDisk("small", "qcow2", 1<<20), h.NewDisk("top", "qcow2", diskSize)
		h.Run("qemu-img", "rebase", "-u", "-F", "qcow2", "-b", base.Path, small.Path)
		h.Run("qemu-img", "rebase", "-u", "-F", "qcow2", "-b", small.Path, top.Path)
		b := newBed(t, h, top)
		b.start()
		id := b.finish(b.cut(""))
		h.Virsh("blockpull", b.vm, "vda", "--base", base.Path, "--wait")
		b.wantUnchanged(id, false)
		b.wantUnchanged(b.finish(b.wantChanges(b.cut(id), false)), true)
	})
}

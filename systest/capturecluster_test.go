package systest

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

var captureMigrations = flag.Int("capture.migrations", 3, "live migrations in TestCaptureFollowsTheVM")

// Protection follows a writing guest through live migrations and the crash of its host, as one
// group with one history. A failover then keeps the VM from starting on either host.
func TestCaptureFollowsTheVM(t *testing.T) {
	b := newCaptureBed(t, 2, virt.Options{})
	b.boot("qcow2", "rbd")
	definition := b.at.Virsh("dumpxml", vmName, "--inactive")
	b.protect()
	first := b.newest
	b.on(b.node, "retention", "pin", vmName, "first", pointPosition(first).String())

	for i := range *captureMigrations {
		var flags []string // without any, the VM is transient on a host that has no definition of it
		if i%4 >= 2 {
			flags = []string{"--persistent", "--undefinesource"}
		}
		b.at.Migrate(vmName, b.otherHost().Host, flags...)
		b.runsOn(b.otherHost())
		b.stillProtected(fmt.Sprint("migration ", i+1, flags))
		b.capturedBy(b.at)
	}

	crashed, spare := b.at, b.otherHost()
	crashed.DefineXML(definition)
	crashed.Crash()
	crashed.daemon.Kill()
	spare.DefineXML(definition)
	spare.Virsh("start", vmName)
	b.runsAt(spare)
	b.stillProtected("the host's crash")
	crashed.Boot()
	b.startDaemon(crashed)
	b.runsOn(spare)
	b.stillProtected("the host's return")
	epoch := b.capturedBy(spare)

	// The clone has the original's name and UUID but empty disks, so that a point of it would be wrong.
	crashed.DefineXML(b.withNewDisks(definition, crashed))
	crashed.Virsh("start", vmName, "--paused")
	crashed.Until("a warning about the clone", func() error {
		if out, _ := b.try(crashed, "status"); !strings.Contains(out, "clone") {
			return errors.New(out)
		}
		return nil
	})
	if now := b.capturedBy(spare); now != epoch {
		t.Fatalf("the clone has started epoch %d", now)
	}
	crashed.Virsh("destroy", vmName)
	crashed.DefineXML(definition)

	b.on(b.node, "failover", "planned", vmName)
	b.awaitFailoverAt(crashed)
	b.startsNowhere()
	b.movedTo(b.node)
	b.failBack(spare)
	b.checkPoint(first)
}

// A failover stops the VM on a host that never captured it. The writes that it made there are kept as
// a branch, which stays available when the VM moves on.
func TestCaptureFailsOverWhileTheVMMoves(t *testing.T) {
	b := newCaptureBed(t, 2, virt.Options{})
	b.on(b.node, "safeguards", "set", "--delay", "0s")
	b.boot("qcow2", "raw")
	b.protect()
	home, other := b.at, b.otherHost()
	other.daemon.Kill()
	home.Migrate(vmName, other.Host, "--persistent")
	b.runsOn(other)
	lost := b.acked
	if out, err := b.try(b.node, "failover", "planned", vmName); err == nil {
		t.Fatalf("a planned failover has succeeded although the VM writes on another host:\n%s", out)
	}
	b.rewind()
	b.on(b.node, "failover", "unplanned", vmName)
	b.startDaemon(other)
	b.awaitFailoverAt(home)
	b.startsNowhere()
	abandoned := b.checkDisks("the stopped original", b.readImage(b.images[0]), b.readImage(b.images[1]))
	b.runsAt(b.node)
	b.failBack(home)

	for i := range 3 { // home keeps the group for its branch, and uses it again in between
		every := fmt.Sprintf("verify.every=%dh", 101+i)
		b.on(b.at, "group", "set", vmName, every)
		b.at.Migrate(vmName, b.otherHost().Host)
		b.runsOn(b.otherHost())
		b.stillProtected("a migration")
		b.capturedBy(b.at)
		if out := b.on(b.at, "config", "show", vmName); !strings.Contains(out, fmt.Sprintf("%dh", 101+i)) {
			t.Fatalf("%s has not followed the VM:\n%s", every, out)
		}
	}
	b.checkAndDropBranch(len(abandoned), lost)
	home.Until("the deletion of the group", func() error {
		if out := b.on(home, "group", "list"); strings.Contains(out, vmName) {
			return errors.New(out)
		}
		return nil
	})
	b.runsOn(other)
	b.stillProtected("the branch was dropped")
}

func (b *captureBed) otherHost() captureHost {
	if b.at == b.hosts[0] {
		return b.hosts[1]
	}
	return b.hosts[0]
}

// capturedBy checks that the site has one group, whose writer is h, and returns its epoch.
func (b *captureBed) capturedBy(h captureHost) uint64 {
	b.Helper()
	st, g, err := b.site.Status(b.ctx, b.node.daemon)
	b.must(err)
	if len(st.Groups) != 1 || g.Writer != "source/"+h.daemon.Name {
		b.Fatalf("the site has %d groups, and the writer is %s; want one group on %s", len(st.Groups), g.Writer, h.daemon.Name)
	}
	return g.Epoch
}

// withNewDisks gives a definition empty disks.
func (b *captureBed) withNewDisks(original string, h captureHost) string {
	var d libvirtxml.Domain
	b.must(d.Unmarshal(original))
	for i := range d.Devices.Disks {
		k := &d.Devices.Disks[i]
		image := h.NewDisk("clone-"+k.Target.Dev, k.Driver.Type, capturedSize)
		k.Source, k.BackingStore = &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: image.Path}}, nil
	}
	xml, err := d.Marshal()
	b.must(err)
	return xml
}

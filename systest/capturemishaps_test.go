package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A guest that is frozen for a bookmark is thawed if the daemon hangs or dies.
func TestCaptureThawsWithoutTheDaemon(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	image := b.at.NewDisk("vda", "raw", capturedSize)
	b.at.Run("mke2fs", "-q", "-t", "ext4", image.Path)
	b.at.Define(virt.Domain{Name: vmName, Guest: true, Mount: "vda", Disks: []virt.Disk{image}})
	b.at.Virsh("start", vmName)
	b.at.AwaitGuest(vmName)
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	awaitGuest := func(state string) {
		b.at.Until("the guest to be "+state, func() error {
			if out, err := b.at.Try("qemu-agent-command", vmName, `{"execute":"guest-fsfreeze-status"}`); !strings.Contains(out, state) {
				return errors.Join(errors.New(out), err)
			}
			return nil
		})
	}
	daemon := b.at.daemon
	for _, kill := range []bool{false, true} {
		b.must(daemon.Stop(patience))
		daemon.Env = []string{crashpoint.EnvStop + "=home.guest.frozen"}
		b.startDaemon(b.at)
		result := make(chan error, 1)
		go func() {
			_, err := b.try(b.at, "bookmark", vmName, "frozen", "--app")
			result <- err
		}()
		if awaitGuest("frozen"); kill {
			daemon.Kill()
		}
		if awaitGuest("thawed"); !kill {
			b.must(daemon.Signal(syscall.SIGCONT))
		}
		if <-result == nil {
			t.Fatal("a thawed guest got an application-consistent bookmark")
		}
	}
	daemon.Env = nil
	b.startDaemon(b.at)
	b.on(b.at, "bookmark", vmName, "frozen", "--app")
}

// protectWithoutGuest protects a VM that is off, and returns the content of its only disk.
func (b *captureBed) protectWithoutGuest() []byte {
	content := bytes.Repeat([]byte("vda\n"), 1<<19)
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{b.newImage("disk", "raw", content)}})
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.awaitLatestWith("vda")
	return content
}

func (b *captureBed) awaitLatestWith(disk string) {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	b.at.Until("a point with disk "+disk, func() error {
		r, err := c.ResolvePoint(b.ctx, &adminv1.ResolvePointRequest{Group: vmName, Point: "latest"})
		for _, d := range r.GetDisks() {
			if d.Name == disk {
				return nil
			}
		}
		return errors.Join(errors.New(r.String()), err)
	})
}

func TestCaptureFollowsARenamedDisk(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	content := b.protectWithoutGuest()
	b.at.daemon.Kill()
	b.at.DefineXML(strings.Replace(b.at.Virsh("dumpxml", vmName), "dev='vda'", "dev='vdx'", 1))
	b.startDaemon(b.at)
	b.awaitLatestWith("vdx")
	if points := b.points(); !bytes.Equal(b.readPoint(points[len(points)-1], "vdx"), content) {
		t.Fatal("the renamed disk has the wrong content")
	}
}

// The crash that causes a failover also damages the journal, and the host then starts the VM again.
func TestCaptureFencesWithoutItsJournal(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.protectWithoutGuest()
	b.at.daemon.Kill()
	b.on(b.node, "failover", "unplanned", vmName, "--no-machine")
	journal := strings.TrimSpace(b.at.Run("find", b.at.daemon.Dir, "-type", "d", "-name", vmName, "-not", "-path", "*/run/*", "-print", "-quit"))
	b.must(errors.Join(os.Rename(journal, filepath.Join(b.at.daemon.Dir, "moved")), os.WriteFile(journal, nil, 0o600)))
	b.at.Virsh("start", vmName, "--paused")
	b.startDaemon(b.at)
	b.startsNowhere()
}

// A start that has passed Redoubt's hook when the host learns of a failover leaves no running VM.
// The host blocks further starts although libvirt answers no call about the VM meanwhile.
func TestCaptureFencesAStartInProgress(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.protectWithoutGuest()
	// libvirt runs hooks in the order of their names. This one holds the start while the file exists.
	held := filepath.Join(b.at.Dir, "held")
	script := fmt.Sprintf("#!/bin/sh\n[ $2 = prepare ] || exit 0\ntouch %[1]s\nwhile [ -e %[1]s ]; do sleep 0.1; done\n", held)
	hook := b.at.Path(libvirtHook + "-then-wait")
	b.must(os.WriteFile(hook, []byte(script), 0o755))
	started := make(chan error, 1)
	go func() {
		_, err := b.at.Try("start", vmName, "--paused")
		started <- err
	}()
	b.at.Until("the start to pass Redoubt's hook", func() error { _, err := os.Stat(held); return err })
	b.on(b.node, "failover", "unplanned", vmName, "--no-machine")
	b.awaitFailoverAt(b.at)
	b.must(errors.Join(os.Remove(hook), os.Remove(held)))
	t.Log("virsh start:", <-started) // it fails only if the VM is powered off before QEMU is up
	b.startsNowhere()
}

// A failover uses the persistent definition, and a failback would write to the image that it names.
func TestCaptureReportsAPendingChangeOfImage(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.newImage("other", "raw", b.protectWithoutGuest())
	b.at.Virsh("start", vmName, "--paused")
	b.at.DefineXML(strings.Replace(b.at.Virsh("dumpxml", vmName, "--inactive"), "disk.raw", "other.raw", 1))
	b.awaitHealthWith("other.raw")

	b.at.Virsh("managedsave", vmName) // the VM will resume on its old image
	b.newImage("third", "raw", make([]byte, 2<<20))
	b.at.DefineXML(strings.Replace(b.at.Virsh("dumpxml", vmName, "--inactive"), "other.raw", "third.raw", 1))
	b.awaitHealthWith("third.raw")
}

func TestCaptureSparesAnExcludedImage(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s", "--exclude", "vdb")
	b.awaitLatestWith("vda")
	b.on(b.node, "failover", "unplanned", vmName, "--no-machine") // after a planned one, reverse replication could precede the edit
	b.on(b.node, "failover", "commit", vmName)
	b.awaitFailoverAt(b.at)
	b.startsNowhere()
	definition := b.at.Virsh("dumpxml", vmName)
	b.at.DefineXML(strings.NewReplacer("'vda'", "'vdb'", "'vdb'", "'vda'").Replace(definition))
	_, _ = b.try(b.node, "reverse", vmName, "--timeout", "10s") // it waits for the host
	refused := func(why string) {
		b.at.Until("the refusal", func() error {
			if out, _ := b.try(b.node, "status", vmName, "--json"); !strings.Contains(out, why) {
				return errors.New(out)
			}
			return nil
		})
	}
	refused("was excluded")
	b.at.Define(virt.Domain{Name: "other", Disks: b.images[:1]})
	b.at.DefineXML(definition)
	refused("VM other also uses")
	clone := virt.Disk{Path: b.images[0].Path + ".clone", Format: "qcow2"}
	b.at.Run("ln", "-s", b.images[0].Path, clone.Path+".base")
	b.at.Run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", clone.Path+".base", clone.Path)
	b.at.Define(virt.Domain{Name: "linked", Disks: []virt.Disk{clone}})
	b.at.Virsh("undefine", "other")
	refused("VM linked also uses")
	b.at.Virsh("undefine", "linked")
	b.on(b.node, "reverse", vmName, "--wait")
	if !bytes.Equal(b.readImage(b.images[1]), make([]byte, 1<<20)) {
		t.Error("the excluded image was overwritten")
	}
}

func TestCaptureReportsMisplacedDisks(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.awaitLatestWith("vda")
	b.on(b.node, "failover", "planned", vmName, "--no-machine")
	b.on(b.node, "failover", "commit", vmName)
	b.startsNowhere()
	definition := b.at.Virsh("dumpxml", vmName)
	b.at.DefineXML(strings.NewReplacer("'vda'", "'vdb'", "'vdb'", "'vda'").Replace(definition))
	b.on(b.node, "reverse", vmName, "--wait")
	_, _ = b.try(b.node, "failback", vmName) // it may report that the VM is held
	b.awaitHealthWith("the guest expects")

	b.at.DefineXML(definition)
	b.at.Until("the start", func() error {
		_, err := b.at.Try("start", vmName)
		if idle(b.at.Host) != nil {
			return nil
		}
		return err
	})
	b.at.Virsh("attach-disk", vmName, b.at.NewDisk("vdc", "raw", 1<<20).Path, "vdc", "--config")
	b.awaitHealthWith("not attached to the running VM")
}

func TestCaptureFailsBackARemovedDisk(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.awaitLatestWith("vda")
	b.on(b.at, "bookmark", vmName, "both")
	b.on(b.at, "vm", "protect", vmName, "--exclude", "vda")
	b.settlesWith("vdb")
	b.refusesWith(b.at, "has not failed over", "vm", "protect", vmName, "--overwrite", "vda")
	b.at.Run("qemu-io", "-c", "write -P 9 0 64k", b.images[0].Path)
	b.on(b.node, "failover", "unplanned", vmName, "--no-machine", "--at", "bookmark:both")
	b.on(b.node, "failover", "commit", vmName)
	b.awaitFailoverAt(b.at)
	b.startsNowhere()
	b.refusesWith(b.node, "--overwrite vda", "reverse", vmName, "--wait")
	b.refusesWith(b.at, "no writable disk vdx", "vm", "protect", vmName, "--overwrite", "vdx")
	b.on(b.at, "vm", "protect", vmName, "--overwrite", "vda")
	b.at.Until("reverse replication", func() error {
		_, err := b.try(b.node, "reverse", vmName, "--wait") // it reports the last refusal until the site has tried again
		return err
	})
	b.on(b.node, "failback", vmName)
	b.settlesWith("vda", "vdb")
	if !bytes.Equal(b.readImage(b.images[0]), bytes.Repeat([]byte{7}, 1<<20)) {
		t.Error("the disk does not have the content of the recovery point")
	}
}

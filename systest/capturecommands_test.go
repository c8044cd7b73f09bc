package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// defineSmall defines a VM that stays in its firmware. Its first disk is full of sevens.
func (b *captureBed) defineSmall(uefi bool) {
	b.images = []virt.Disk{b.newImage("vda", "qcow2", bytes.Repeat([]byte{7}, 1<<20)), b.at.NewDisk("vdb", "raw", 1<<20)}
	b.at.Define(virt.Domain{Name: vmName, UEFI: uefi, Disks: b.images, Devices: "<controller type='scsi' model='virtio-scsi'/>"})
}

// prints waits until a command prints a text.
func (b *captureBed) prints(h captureHost, want string, args ...string) {
	b.Helper()
	h.Until(want, func() error {
		if out, _ := b.try(h, args...); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			return errors.New(out)
		}
		return nil
	})
}

func (b *captureBed) refusesWith(h captureHost, want string, args ...string) {
	b.Helper()
	if out, err := b.try(h, args...); err == nil || !strings.Contains(out, want) {
		b.Errorf("%s: got %q, want a refusal with %q", args, out, want)
	}
}

// settlesWith waits until both sites have exactly these disks of the VM, and the host sees no problem.
func (b *captureBed) settlesWith(disks ...string) {
	b.Helper()
	for _, h := range []captureHost{b.at, b.node} {
		h.Until(fmt.Sprint("the disks ", disks), func() error {
			st := &adminv1.GetStatusResponse{}
			if err := b.site.Call(b.ctx, h.daemon, st, "status", vmName); err != nil {
				return err
			}
			g := st.Groups[0]
			var have []string
			for _, d := range g.Disks {
				have = append(have, d.Name)
			}
			slices.Sort(have) // the definition disk comes first
			captured := g.State == "Protected" && g.Capture.GetNewestStored() != nil && g.GetLagSeconds() > 0
			if !captured || !slices.Equal(have[1:], disks) || g.Machine.GetProblem()+g.Machine.GetObstacle() != "" {
				return fmt.Errorf("%v", g)
			}
			return nil
		})
	}
}

func TestCaptureCommands(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	h := b.at
	b.defineSmall(false)
	protect := func(flags ...string) []string { return append([]string{"vm", "protect", vmName}, flags...) }
	b.refusesWith(h, "only to snapshot capture", protect("--interval", "5s")...)
	b.refusesWith(h, "continuous", protect("--capture", "snap")...)
	b.refusesWith(h, "1s", protect("--capture", "snapshot", "--interval", "1ms")...)
	b.refusesWith(h, "--limit does not apply", protect("--capture", "snapshot", "--limit", "1MiB")...)
	b.refusesWith(h, "no disk to protect", protect("--capture", "snapshot", "--exclude", "vda,vdb")...)

	policy := filepath.Join(b.dir, "policy.yaml")
	b.must(os.WriteFile(policy, []byte("name: all\ncapture: {mode: snapshot, interval: 2s}\njournal: {segment: 4MiB}\n"), 0o600))
	b.on(b.node, "policy", "put", policy)
	b.prints(h, "captured by snapshots", protect("--dry-run")...)
	b.refusesWith(h, "not found", "status", vmName)
	t.Log(b.on(h, protect("--exclude", "vdb")...))
	b.settlesWith("vda")
	b.prints(b.node, "snapshot, every 2s", "vm", "status", vmName)
	b.refusesWith(h, "already protected with snapshot capture", protect("--capture", "continuous")...)
	b.refusesWith(h, "--format does not apply", "vm", "release", vmName, "--format", "raw")
	b.refusesWith(h, "still used by VM", "disk", "remove", vmName, "vda")

	h.daemon.Kill()
	h.Virsh("start", vmName)
	b.rewrite(h.daemon.Config(), "\nsource:", "\nlibvirt: {allow_remote_protect: true}\nsource:")
	b.startDaemon(h)
	b.on(b.node, protect("--host", "host1", "--interval", "1s", "--exclude", "none")...)
	b.prints(b.node, "snapshot, every 1s", "status")
	b.settlesWith("vda", "vdb")

	// Unlike a PCI device, a SCSI disk is unplugged without the guest's help.
	content := bytes.Repeat([]byte{9}, 1<<20)
	plugged := b.newImage("sda", "raw", content)
	for range 2 {
		h.Virsh("attach-disk", vmName, plugged.Path, "sda", "--persistent")
		b.settlesWith("sda", "vda", "vdb")
		if points := b.points(); !bytes.Equal(b.readPoint(points[len(points)-1], "sda"), content) {
			t.Fatal("the newest point has other data on the new disk")
		}
		b.administer("detach-disk", "sda", "--persistent")
		b.settlesWith("vda", "vdb")
	}
	b.on(h, protect("--exclude", "vdb")...)
	b.settlesWith("vda")
	b.prints(h, "vda", "disk", "list")
	b.prints(b.node, "can start at", "vm", "check", vmName)
	b.prints(b.node, "does not set QEMU's on-cbw-error", "vm", "check", vmName)

	hooks := h.Path("/etc/libvirt/hooks/qemu.d")
	h.daemon.Kill()
	b.must(errors.Join(os.RemoveAll(hooks), os.WriteFile(hooks, nil, 0o600)))
	b.startDaemon(h)
	b.refusesWith(b.node, "libvirt hook", "failover", "planned", vmName)
	b.must(os.Remove(hooks))

	b.on(h, "vm", "release", vmName, "--dry-run")
	b.settlesWith("vda")
	t.Log(b.on(h, "vm", "release", vmName))
	if _, err := os.Stat(h.Path("/etc/libvirt/hooks/qemu.d/redoubt")); err == nil {
		t.Error("the hook is left after the release")
	}
	b.prints(b.node, "Unprotected", "status", vmName)
}

// A transient VM is stopped and stays blocked after a failover, and returns to a host that has lost everything.
func TestCaptureFailsBackToANewHost(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	h := b.at
	b.defineSmall(true)
	h.Virsh("start", vmName, "--paused")
	h.Virsh("undefine", vmName, "--keep-nvram")
	// The mark lies in free space of the variable store.
	variables, mark := filepath.Join(h.Dir, vmName+".vars"), []byte("from the old host")
	content, err := os.ReadFile(variables)
	b.must(err)
	copy(content[50<<10:], mark)
	b.must(os.WriteFile(variables, content, 0o600))
	b.on(h, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s", "--set", "journal.segment=4MiB")
	b.on(b.node, "vm", "map", "ready=running")
	plan := filepath.Join(b.dir, "plan.yaml")
	b.must(os.WriteFile(plan, []byte("{version: 1, name: all, stages: [{name: vms, groups: [{name: "+vmName+"}]}]}"), 0o600))
	b.on(b.node, "plan", "put", plan)
	b.on(b.node, "bookmark", vmName, "mark")
	b.prints(b.node, "mark", "points", vmName)
	b.on(b.node, "plan", "test", "all", "--time", "bookmark:mark")
	b.on(b.node, "plan", "cleanup", "all/1")
	b.prints(b.node, "the newest snapshot", "failover", "unplanned", vmName, "--dry-run")
	b.on(b.node, "failover", "unplanned", vmName, "--no-machine")
	b.startsNowhere()
	b.refusesWith(h, "failback", "vm", "release", vmName)
	h.daemon.Kill()
	b.startsNowhere()
	b.on(b.node, "failover", "commit", vmName)

	h.Virsh("undefine", vmName, "--nvram")
	b.rewrite(h.daemon.Config(), h.daemon.Dir+"/data", h.daemon.Dir+"/new")
	b.must(os.Remove(h.Path("/etc/libvirt/hooks/qemu.d/redoubt")))
	b.startDaemon(h)
	b.prints(h, "redoubt vm protect NAME", "status")
	b.newImage("vda", "qcow2", make([]byte, 1<<20))
	image := filepath.Join(b.dir, "machine.img")
	b.on(b.node, "export", "--to", image, vmName+"/redoubt-machine", "--at", "latest")
	h.DefineXML(b.on(b.node, "vm", "definition", image))
	t.Log(b.on(h, "vm", "protect", vmName))
	b.on(b.node, "reverse", vmName, "--wait")
	b.startsNowhere()
	b.on(b.node, "failback", vmName)
	h.Until("the firmware variables", func() error {
		if content, _ := os.ReadFile(variables); !bytes.Contains(content, mark) {
			return errors.New("they are not those of the old host")
		}
		return nil
	})
	b.prints(h, "state: running", "vm", "status", vmName)
	b.settlesWith("vda", "vdb")
	h.Virsh("destroy", vmName)
	b.must(h.daemon.Stop(virt.Patience))
	if !bytes.Equal(b.readImage(b.images[0]), bytes.Repeat([]byte{7}, 1<<20)) {
		t.Error("the new disk does not have the VM's data")
	}
}

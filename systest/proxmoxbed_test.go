package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// proxmoxBed is a captureBed on Proxmox. One Proxmox node is both the protected host and the
// secondary site with its runner, so that the tests need only one real computer.
type proxmoxBed struct {
	*captureBed
	pve *virt.Proxmox
	// The IDs of the protected VM, of its copy after a failover, and of its copy in a test.
	id, copyID, testID string
}

func newProxmoxBed(t *testing.T, p *virt.Proxmox) *proxmoxBed {
	t.Helper()
	return newProxmoxBedWith(t, binDir, p)
}

// newProxmoxBedWith is newProxmoxBed with the programs in bin.
func newProxmoxBedWith(t *testing.T, bin string, p *virt.Proxmox) *proxmoxBed {
	t.Helper()
	b := &proxmoxBed{captureBed: &captureBed{bed: &bed{T: t, ctx: accepting(t)}, diskNames: []string{"virtio0", "virtio1"}},
		pve: p, id: p.ID(0), copyID: p.ID(1), testID: p.ID(2)}
	nodes := []*virt.Proxmox{p}
	here := site.Host{Addr: p.Addr, In: p.DaemonIn()}
	places := []site.Host{here, here}
	if p.Peer != nil {
		nodes, places = append(nodes, p.Peer), append(places, site.Host{Addr: p.Peer.Addr, In: p.Peer.DaemonIn()})
	}
	for _, program := range []string{"redoubt", "redoubtd"} { // under the same path on both nodes
		b.must(os.Symlink(filepath.Join(bin, program), filepath.Join(p.Dir, program)))
		p.CopyToPeer(filepath.Join(bin, program))
	}
	b.layOut(p.Dir, p.Dir, places)
	b.node = captureHost{p.Host, b.site.Targets[0]}
	b.enrol(b.node.daemon, "site", "init", "--advertise", b.node.daemon.Addr)
	b.on(b.node, "vm", "map", "type=qemu", "vmid="+b.copyID, "test.vmid="+b.testID, "ready=write", "ready.limit=10m")
	for i, n := range append([]*site.Node{b.site.Source}, b.site.Targets[1:]...) {
		h := captureHost{nodes[i].Host, n}
		n.Name = nodes[i].Name // so that the hosts find each other without libvirt.cluster
		h.Run("mkdir", "-p", n.Dir+"/scratch")
		h.Run(p.Dir+"/redoubt", "join", b.token(b.node.daemon, "--role", "source", "--approved"), "--name", n.Name, "--listen", n.Addr,
			"--config", n.Config(), "--identity", n.Dir+"/id", "--data-dir", n.Dir+"/data", "--run-dir", n.Dir+"/run")
		h.Run("sed", "-i", "s|^source:|libvirt: {scratch_dir: "+n.Dir+"/scratch}\\n&|", n.Config())
		b.hosts = append(b.hosts, h)
		b.startDaemon(h)
	}
	b.at = b.hosts[0]
	return b
}

// create creates the VM that the test protects.
func (b *proxmoxBed) create(options ...string) {
	b.Helper()
	b.pve.QM(append([]string{"create", b.id, "--name", vmName, "--kvm", "0", "--memory", "256", "--boot", "order=virtio0"}, options...)...)
}

func (b *proxmoxBed) protectVM() {
	b.Helper()
	b.Log(b.on(b.at, "vm", "protect", b.id, "--interval", "1s", "--set", "journal.segment=4MiB"))
}

// awaitDisk waits until the boot disk in the newest point has exactly this content.
func (b *proxmoxBed) awaitDisk(when string, want []byte) {
	b.Helper()
	b.pve.Until("the disk "+when, func() error {
		var got []byte
		if points := b.points(); len(points) > 0 {
			got = b.readPoint(points[len(points)-1], "virtio0")
		}
		if bytes.Equal(got, want) {
			return nil
		}
		status, _ := b.try(b.node, "status", vmName)
		counts := func(disk []byte) []byte {
			return disk[min(len(disk), virt.CountOffset):min(len(disk), virt.CountOffset+8)]
		}
		return fmt.Errorf("its %d bytes have the counts %v; want %v\n%s", len(got), counts(got), counts(want), status)
	})
}

func (b *proxmoxBed) awaitStatus(want string) {
	b.Helper()
	b.pve.Until("the original VM to be "+want, func() error {
		if status := b.pve.QM("status", b.id); status != "status: "+want {
			return errors.New(status)
		}
		return nil
	})
}

// wantFenced waits until the protected VM is off, and checks that Proxmox refuses to start it.
func (b *proxmoxBed) wantFenced() {
	b.Helper()
	b.awaitStatus("stopped")
	if _, err := b.pve.TryQM("start", b.id); err == nil || !strings.Contains(err.Error(), "VM is locked") {
		b.Fatalf("qm start after the failover: %v; want a refusal", err)
	}
}

// awaitNoCopies waits until the runner has deleted its VMs.
func (b *proxmoxBed) awaitNoCopies() {
	b.Helper()
	b.pve.Until("the deletion of the copies", func() error {
		if guests := b.pve.Guests(); len(guests) != 1 || guests[b.id] == "" {
			return fmt.Errorf("the node has %v", guests)
		}
		return nil
	})
}

// commitAndFailBack commits a failover and fails back. The original must stay fenced until then.
func (b *proxmoxBed) commitAndFailBack() {
	b.Helper()
	b.on(b.node, "failover", "commit", vmName)
	b.on(b.node, "reverse", vmName, "--wait")
	b.wantFenced()
	b.Log(b.on(b.node, "failback", vmName))
	b.awaitNoCopies()
}

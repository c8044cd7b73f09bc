package systest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// Each disk of a captured VM begins with the guest's ledger, which compresses to almost nothing.
// The rest is ballast: random data that the guest leaves alone, and that makes a full copy obvious.
const (
	ballastSize  = 4 << 20
	capturedSize = ledger.Size + ballastSize
)

var capturedDisks = []string{"vda", "vdb"}

// captureHost is a hypervisor host with its daemon.
type captureHost struct {
	*virt.Host
	daemon *site.Node
}

// captureBed is a cluster of enrolled hosts, and a secondary site of one node that also runs VMs.
type captureBed struct {
	*bed
	hosts  []captureHost
	at     captureHost // where the VM runs, or ran last
	node   captureHost
	ceph   *virt.Ceph
	images []virt.Disk
	data   []*dataDisk
	sent   atomic.Int64 // bytes that the node has received since the count was last reset
	captureModel

	diskNames []string // of the two disks with the ledger
}

func newCaptureBed(t *testing.T, hosts int, o virt.Options) *captureBed {
	t.Helper()
	return newCaptureBedWith(t, binDir, hosts, o)
}

// newCaptureBedWith is newCaptureBed with the programs in bin.
func newCaptureBedWith(t *testing.T, bin string, hosts int, o virt.Options) *captureBed {
	t.Helper()
	b := &captureBed{bed: &bed{T: t, ctx: accepting(t)}, diskNames: capturedDisks}
	b.node.Host = virt.NewHostWith(t, o)
	o.SharedLoopback = true
	places := []site.Host{{In: b.node.In()}}
	for range hosts {
		h := virt.NewHostWith(t, o)
		b.hosts, places = append(b.hosts, captureHost{Host: h}), append(places, site.Host{In: h.In()})
	}
	places[0], places[1] = places[1], places[0]
	b.layOut(bin, b.node.Dir, places)
	b.node.daemon = b.site.Targets[0]
	b.enrol(b.node.daemon, "site", "init", "--advertise", b.countTraffic(b.node.daemon.Addr))
	var names []string
	for i, n := range append([]*site.Node{b.site.Source}, b.site.Targets[1:]...) {
		n.Name = fmt.Sprint("host", i+1)
		b.hosts[i].daemon, names = n, append(names, n.Name)
	}
	for _, h := range b.hosts {
		_, err := b.setUp(h.daemon, "join", b.token(b.node.daemon, "--role", "source", "--approved"))
		b.must(err)
		if hosts > 1 {
			b.rewrite(h.daemon.Config(), "\nsource:", "\nlibvirt: {cluster: ["+strings.Join(names, ", ")+"]}\nsource:")
		}
		b.startDaemon(h)
	}
	b.at = b.hosts[0]
	return b
}

// layOut chooses the daemons' folders and addresses. Enrolment decides their roles.
func (b *captureBed) layOut(bin, dir string, places []site.Host) {
	b.dir = filepath.Join(dir, "st")
	b.must(os.Mkdir(b.dir, 0o755))
	var err error
	b.site, err = site.New(b.ctx, site.Options{BinDir: bin, Dir: b.dir, Group: vmName, Targets: len(places) - 1, Hosts: places})
	b.must(err)
	b.Cleanup(b.end)
	for _, n := range b.site.Nodes() {
		b.must(errors.Join(os.RemoveAll(filepath.Join(n.Dir, "id")), os.Remove(n.Config()), os.Chmod(n.Dir, 0o755)))
	}
}

// countTraffic returns the address of a proxy for addr, which adds what its clients send to b.sent.
func (b *captureBed) countTraffic(addr string) string {
	proxy, err := b.site.NewAddr()
	b.must(err)
	l, err := net.Listen("tcp", proxy)
	b.must(err)
	b.Cleanup(func() { l.Close() })
	count := func(p []byte) (int, error) { b.sent.Add(int64(len(p))); return len(p), nil }
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", addr)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(writers{count, server.Write}, client)
		}()
		_, _ = io.Copy(client, server)
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go forward(client)
		}
	}()
	return proxy
}

func (b *captureBed) startDaemon(h captureHost) {
	b.Helper()
	b.must(h.daemon.Start())
	h.Until(h.daemon.Name, func() error {
		b.must(h.daemon.Check())
		_, err := b.try(h, "group", "list")
		return err
	})
}

// try runs redoubt on a host, and returns all that it prints.
func (b *captureBed) try(h captureHost, args ...string) (string, error) {
	program := filepath.Join(b.site.BinDir, "redoubt")
	out, err := h.Command(b.ctx, append([]string{program, "--socket", h.daemon.AdminSocket()}, site.WithYes(b.ctx, program, args)...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s# redoubt %s: %w\n%s", h.daemon.Name, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// on is try for a command that must succeed.
func (b *captureBed) on(h captureHost, args ...string) string {
	b.Helper()
	out, err := b.try(h, args...)
	b.must(err)
	return out
}

// boot starts the ledger guest on two disks. Each is "raw", "rbd", or "qcow2" with a backing file.
func (b *captureBed) boot(vda, vdb string, more ...virt.Disk) {
	b.Helper()
	for i, kind := range []string{vda, vdb} {
		content := make([]byte, capturedSize)
		rand.Read(content[ledger.Size:])
		b.images = append(b.images, b.newImage(capturedDisks[i], kind, content))
		b.ballast = append(b.ballast, content[ledger.Size:])
	}
	b.at.Define(virt.Domain{Name: vmName, Guest: true, Ledger: "vda,vdb", Disks: append(b.images, more...)})
	b.at.Virsh("start", vmName)
	b.runsAt(b.at)
}

func (b *captureBed) newImage(name, kind string, content []byte) virt.Disk {
	raw := filepath.Join(b.at.Dir, name+".raw")
	b.must(os.WriteFile(raw, content, 0o644))
	d := virt.Disk{Path: raw, Format: kind}
	switch kind {
	case "qcow2":
		d.Path = filepath.Join(b.at.Dir, name+".qcow2")
		b.at.Run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", raw, d.Path)
	case "rbd":
		if b.ceph == nil {
			var hosts []*virt.Host
			for _, h := range b.hosts {
				hosts = append(hosts, h.Host)
			}
			b.ceph = virt.NewCeph(b.T, hosts...)
		}
		d = b.ceph.NewDisk(name, int64(len(content)))
		b.at.Run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", raw, d.Source())
	}
	return d
}

// protect protects the VM, and checks its first points.
func (b *captureBed) protect() {
	b.Helper()
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s", "--set", "journal.segment=4MiB")
	b.runsOn(b.at)
	b.awaitPoint()
	if sent := b.sent.Swap(0); sent < 2*ballastSize {
		b.Fatalf("only %d bytes of the first copy were counted, so another full copy would go unnoticed", sent)
	}
}

// stillProtected checks that the guest's latest write gets into a point, that the points up to
// there are right, and that no disk was copied since the last call.
func (b *captureBed) stillProtected(after string) {
	b.Helper()
	b.awaitPoint()
	sent := b.sent.Swap(0)
	b.Logf("after %s: %d KiB sent; %d points checked so far", after, sent>>10, b.checked)
	if sent > ballastSize*3/4 {
		b.Fatalf("that is a full copy: a disk holds %d KiB", ballastSize>>10)
	}
}

func (b *captureBed) shutDown() {
	b.Helper()
	b.at.Virsh("shutdown", vmName, "--mode", "acpi")
	b.at.Until("the shutdown", func() error { return idle(b.at.Host) })
}

// awaitFailoverAt waits until a host has learned of a failover, and has recorded that for its libvirt hook.
func (b *captureBed) awaitFailoverAt(h captureHost) {
	b.Helper()
	h.Until(h.daemon.Name+" to learn of the failover", func() error {
		files, err := filepath.Glob(h.daemon.Dir + "/data/moves/*.start")
		b.must(err)
		for _, file := range files {
			if reason, _ := os.ReadFile(file); len(reason) > 0 {
				return nil
			}
		}
		return fmt.Errorf("none of %v blocks the start", files)
	})
}

// startsNowhere checks that the VM stops on every host of the cluster, and that Redoubt refuses
// to start it there. A host must refuse as soon as it has stopped the VM or taken part in a planned
// failover. Any other host learns of the failover later, so call awaitFailoverAt for it first.
func (b *captureBed) startsNowhere() {
	b.Helper()
	for _, h := range b.hosts {
		h.Until("the end of the original VM", func() error { return idle(h.Host) })
		if _, err := h.Try("start", vmName); err == nil || !strings.Contains(strings.ToLower(err.Error()), "redoubt") {
			b.Fatalf("virsh start on %s after the failover: %v; want a refusal by Redoubt", h.daemon.Name, err)
		}
	}
}

// longestStall returns the longest time between two writes of the guest, of which it sleeps 40 ms.
func (b *captureBed) longestStall() string { return b.at.Shell(vmName, "cat /tmp/stall") }

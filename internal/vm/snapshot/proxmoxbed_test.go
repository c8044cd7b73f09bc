package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

const (
	testVMID   = "101"
	testSMBIOS = "6f1c7c1e-3d0b-4f55-9a57-0c8e4c1b7a11"
	efiSize    = 528 << 10
)

var proxmoxDisks = []string{"scsi0", "virtio1", "efidisk0"}

// pveBed is a directory with the files of a Proxmox node, and one VM. Its QEMU has the block graph that
// Proxmox would give it, and needs no guest, because a second monitor writes through its devices.
type pveBed struct {
	checker
	root, images string
	p            *Proxmox
	qmp          func(command string, arguments object) error
	kill         func()
	original     string // the result of graph before any cut
}

func proxmoxAt(root string) *Proxmox {
	p := For(proxmox.New(root), Options{UUID: proxmox.Identity(testVMID, testSMBIOS), RunDir: root + "/run/redoubt", ScratchDir: root + "/scratch"}).(*Proxmox)
	p.limit = 2 * virt.Patience // so that only the test ends a cut
	return p
}

// newPVEBed returns a VM that is off. scsi0 is a qcow2 image whose backing file has 99s at 8 MiB.
func newPVEBed(t *testing.T) *pveBed {
	if testing.Short() {
		t.Skip("starts QEMU")
	}
	virt.Require(t, "qemu-img")
	b := &pveBed{checker: checker{t, proxmoxDisks}, images: t.TempDir()}
	b.run("sh", "-ec", `cd "$0"
		qemu-img create -f qcow2 base 16M; qemu-io -c "write -P 99 8M 4k" base; qemu-img create -f qcow2 -F qcow2 -b base scsi0
		truncate -s 16M virtio1; truncate -s 4M efidisk0; truncate -s 64K firmware
		printf '#!/bin/sh\necho pve-manager/9.0.3/0\n' >pveversion; chmod +x pveversion`, b.images)
	t.Setenv("PATH", b.images+":"+os.Getenv("PATH"))
	return b.otherNode()
}

// otherNode returns a new node that has the same VM.
func (b *pveBed) otherNode() *pveBed {
	root, err := os.MkdirTemp("", "pve") // short enough for sockets
	b.must(err)
	b.Cleanup(func() { os.RemoveAll(root) })
	b.run("sh", "-ec", `cd "$0"; mkdir -p etc/pve/nodes/a/qemu-server run/qemu-server run/redoubt/cuts; ln -s nodes/a etc/pve/local; ln -s /proc proc`, root)
	n := &pveBed{checker: b.checker, root: root, images: b.images, p: proxmoxAt(root)}
	n.configure("")
	return n
}

func (b *pveBed) run(argv ...string) {
	b.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		b.Fatalf("%v: %v: %s", argv, err, out)
	}
}

// configure writes the VM's configuration, with more lines.
func (b *pveBed) configure(more string) {
	text := fmt.Sprintf("bios: ovmf\nefidisk0: %[1]s/efidisk0,efitype=4m\nscsi0: %[1]s/scsi0,format=qcow2\nvirtio1: %[1]s/virtio1\nsmbios1: uuid=%s\n%s\n", b.images, testSMBIOS, more)
	b.must(os.WriteFile(b.root+"/etc/pve/nodes/a/qemu-server/"+testVMID+".conf", []byte(text), 0o600))
}

// start leaves the VM paused, or waiting for a migration.
func (b *pveBed) start(more ...string) {
	usr, run := virt.Backports(b.T)+"/usr", b.root+"/run/qemu-server/"+testVMID
	args := []string{"-L", usr + "/share/qemu", "-nodefaults", "-display", "none", "-S", "-m", "16", "-pidfile", run + ".pid",
		"-qmp", "unix:" + run + ".qmp,server=on,wait=off", "-qmp", "unix:" + run + ".test,server=on,wait=off",
		"-machine", "q35,accel=tcg,pflash0=firmware,pflash1=drive-efidisk0", "-blockdev", "file,node-name=firmware,read-only=on,locking=off,filename=" + b.images + "/firmware",
		"-object", "iothread,id=thread", "-device", "virtio-scsi-pci,iothread=thread", "-device", "scsi-hd,id=scsi0,drive=drive-scsi0",
		"-device", "virtio-blk-pci,id=virtio1,drive=drive-virtio1"}
	for key, o := range map[string]struct{ format, discard, zeroes string }{"scsi0": {"qcow2", "unmap", "unmap"}, "virtio1": {"raw", "unmap", "off"}, "efidisk0": {"raw", "ignore", "on"}} {
		file := object{"driver": "file", "node-name": "e-" + key, "filename": filepath.Join(b.images, key), "locking": "off"}
		image := object{"driver": o.format, "node-name": "f-" + key, "file": file}
		top := object{"driver": "throttle", "node-name": "drive-" + key, "throttle-group": "throttle-drive-" + key, "file": image}
		for _, n := range []object{file, image, top} {
			n["discard"], n["detect-zeroes"], n["read-only"] = o.discard, o.zeroes, false
		}
		if key == "efidisk0" {
			image["size"] = efiSize
		}
		text, err := json.Marshal(top)
		b.must(err)
		args = append(args, "-object", "throttle-group,id=throttle-drive-"+key, "-blockdev", string(text))
	}
	libraries, err := filepath.Glob(usr + "/lib/*-linux-gnu")
	b.must(err)
	cmd := exec.Command(usr+"/bin/qemu-system-x86_64", append(args, more...)...)
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	b.must(cmd.Start())
	b.kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	b.Cleanup(b.kill)
	b.until("QEMU's monitor", func() error {
		conn, err := net.Dial("unix", run+".test")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	b.qmp = b.dialMonitor(run + ".test")
	if len(more) == 0 {
		b.must(errors.Join(b.qmp("cont", object{}), b.qmp("stop", object{})))
	}
	b.original = b.graph()
}

func (b *pveBed) quit() {
	b.io("flush")
	b.kill()
}

func (b *pveBed) until(what string, ok func() error) {
	b.Helper()
	for end := time.Now().Add(virt.Patience); ; time.Sleep(20 * time.Millisecond) {
		if err := ok(); err == nil {
			return
		} else if time.Now().After(end) {
			b.Fatalf("waiting for %s: %v", what, err)
		}
	}
}

// ioAt runs a command of qemu-io on the device of a disk.
func (b *pveBed) ioAt(key, command string) error {
	device := map[string]string{"scsi0": "scsi0", "virtio1": "virtio1/virtio-backend", "efidisk0": "/machine/system.flash1"}[key]
	return b.qmp("human-monitor-command", object{"command-line": fmt.Sprintf("qemu-io -d %s %q", device, command)})
}

func (b *pveBed) io(command string) {
	b.Helper()
	for _, key := range b.names {
		b.must(b.ioAt(key, command))
	}
}

func (b *pveBed) write(e redoubt.Extent, fill byte) {
	b.Helper()
	b.io(fmt.Sprintf("write -P %d %d %d", fill, e.Off, e.Len))
}

// monitor uses the socket that Proxmox would use.
func (b *pveBed) monitor(f func(*proxmox.Monitor) error) {
	b.Helper()
	b.must(b.p.conn.Monitor(b.Context(), testVMID, f))
}

// graph describes QEMU's nodes, without their bitmaps.
func (b *pveBed) graph() string {
	var lines []string
	b.monitor(func(m *proxmox.Monitor) error {
		nodes, err := queryTree(m)
		for _, n := range nodes {
			lines = append(lines, fmt.Sprint(n.Name, n.Children, n.DetectZeroes, n.ReadOnly))
		}
		return err
	})
	return strings.Join(slices.Sorted(slices.Values(lines)), "\n")
}

func (b *pveBed) startServer() error {
	return b.qmp("nbd-server-start", object{"addr": object{"type": "unix", "data": object{"path": b.root + "/other.sock"}}})
}

// wantRestored fails if QEMU has more of a cut than its bitmaps.
func (b *pveBed) wantRestored() {
	b.Helper()
	if now := b.graph(); now != b.original {
		b.Fatalf("QEMU's nodes are\n%s\nand were\n%s", now, b.original)
	}
	b.must(errors.Join(b.startServer(), b.qmp("nbd-server-stop", object{})))
}

func (b *pveBed) awaitEnded() {
	b.Helper()
	b.until("the end of the cut", func() error {
		if left := slices.Concat(listRecords(b.p.o.RunDir), filesIn(b.p.o.ScratchDir, "*")); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
}

func (b *pveBed) cut(since string) capture.Cut {
	b.Helper()
	c, err := b.p.Cut(b.Context(), since, append([]string{"absent"}, b.names...))
	b.must(err)
	return c
}

// finish is checker.finish for a machine that may be too slow for Close.
func (b *pveBed) finish(c capture.Cut) string {
	b.Helper()
	b.must(c.Check())
	if err := c.Close(); !errors.Is(err, capture.ErrBusy) {
		b.must(err)
	}
	b.awaitEnded()
	return c.ID()
}

// refusal returns the error of a cut that must fail.
func (b *pveBed) refusal(ctx context.Context, since string) error {
	b.Helper()
	_, err := b.p.Cut(ctx, since, b.names)
	if err == nil {
		b.Fatal("Cut has succeeded")
	}
	b.awaitEnded()
	return err
}

func (b *pveBed) wantUnchanged(since string, want bool) {
	b.Helper()
	if got := b.p.Unchanged(b.Context(), since, b.names); got != want {
		b.Fatalf("Unchanged = %t", got)
	}
}

// lock takes the VM's lock as Proxmox does.
func (b *pveBed) lock() *os.File {
	b.Helper()
	f, err := os.OpenFile(b.p.conn.LockPath(testVMID), os.O_WRONLY|os.O_APPEND, 0)
	b.must(err)
	b.until("the VM's lock", func() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) })
	return f
}

// unlock does not rely on Close, because a process that is being started may share the file.
func (b *pveBed) unlock(f *os.File) {
	b.must(errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close()))
}

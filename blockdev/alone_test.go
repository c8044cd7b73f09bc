package blockdev

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// attachLoop attaches a file of size bytes to a loop device until the test ends.
func attachLoop(t *testing.T, path string, flags ...string) string {
	t.Helper()
	needTool(t, "mount", "losetup")
	out, err := tool(t, "losetup", append(flags, "--find", "--show", path)...)
	if err != nil {
		t.Skipf("no loop devices here: %v %s", err, out)
	}
	dev := strings.TrimSpace(out)
	t.Cleanup(func() {
		// If the test has detached the device itself, another test may have it by now.
		if attached, _ := tool(t, "losetup", "--associated", path); strings.Contains(attached, dev+":") {
			_, _ = tool(t, "losetup", "--detach", dev)
		}
	})
	return dev
}

// refused checks that an image in use is refused with words, and writes nothing.
func refused(t *testing.T, path, why string) {
	t.Helper()
	im, err := OpenImage(path, 0)
	if err == nil {
		im.Close()
	}
	if !errors.Is(err, redoubt.ErrState) || !strings.Contains(redoubt.Hint(err), why) {
		t.Errorf("%s is in use: %v, hint %q", path, err, redoubt.Hint(err))
	}
}

// A file that is a loop device's is refused under each of its names.
func TestImageBehindALoopDevice(t *testing.T) {
	path := newImage(t, 1<<20)
	other := filepath.Join(t.TempDir(), "other")
	mustTool(t, "coreutils", "ln", path, other)
	dev := attachLoop(t, path)
	refused(t, path, dev)
	refused(t, other, "losetup")
	mustTool(t, "mount", "losetup", "--detach", dev)
	// The kernel puts a detach off while another program, such as another test's losetup, has the device open.
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if mustTool(t, "mount", "losetup", "--associated", path) == "" {
			break
		}
	}

	f, err := os.OpenFile(path, os.O_WRONLY, 0) // by a program that locks nothing
	if err != nil {
		t.Fatal(err)
	}
	refused(t, path, "fuser")
	f.Close()

	attachLoop(t, path, "--read-only") // somebody looks at it
	im, err := OpenImage(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	im.Close()
}

// On NFS and SMB a lease that is refused says nothing, and an image there is served. The
// numbers are those of statfs(2).
func TestLeasesOfNetworkFileSystems(t *testing.T) {
	for name, is := range map[string]struct {
		fsType uint32
		tells  bool
	}{"nfs": {0x6969, false}, "cifs": {0xff534d42, false}, "smb2": {0xfe534d42, false}, "ext4": {0xef53, true}, "xfs": {0x58465342, true}} {
		if leaseTells(is.fsType) != is.tells {
			t.Errorf("%s: %v", name, !is.tells)
		}
	}
}

// QEMU does not see flock, and its own locks are not seen by it.
func TestImageOfAVirtualMachine(t *testing.T) {
	needTool(t, "qemu-utils", "qemu-io")
	needTool(t, "qemu-system-common", "qemu-storage-daemon")
	path, sock := newImage(t, 1<<20), filepath.Join(t.TempDir(), "nbd")
	vm := exec.Command("qemu-storage-daemon", "--blockdev", "driver=file,node-name=f,filename="+path,
		"--nbd-server", "addr.type=unix,addr.path="+sock, "--export", "type=nbd,id=x,node-name=f,name=x,writable=on", "--pidfile", sock+".pid")
	if err := vm.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { vm.Process.Kill(); vm.Wait() })
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(sock + ".pid"); err == nil { // It listens earlier, before the export locks the file.
			break
		}
		if time.Now().After(end) {
			t.Fatal("qemu-storage-daemon does not serve")
		}
	}
	refused(t, path, "a VM or a QEMU tool")
	vm.Process.Kill()
	vm.Wait()

	im, err := OpenImage(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	write := []string{"-f", "raw", "-c", "write 0 4k", path}
	if out, err := tool(t, "qemu-io", write...); err == nil || !strings.Contains(out, "lock") {
		t.Errorf("QEMU took an image that is served: %v %s", err, out)
	}
	im.Close()
	mustTool(t, "qemu-utils", "qemu-io", write...)
}

// The sectors of a device are its export's, so that it is attached with them.
func TestSectorsOfADevice(t *testing.T) {
	dev := attachLoop(t, newImage(t, 1<<20), "--sector-size", "4096")
	im, err := OpenImage(dev, 0)
	if err != nil {
		t.Fatal(err)
	}
	if n := im.Sector(); n != 4096 {
		t.Errorf("sectors of %d bytes", n)
	}
	r := newRig(t, GroupOptions{}, nil)
	r.g.abandon()
	if r.g, err = OpenGroup(r.j, []Member{{redoubt.Disk{ID: 1, Name: "d1", Size: im.Size(), Sector: im.Sector()}, im}}, GroupOptions{}); err != nil {
		t.Fatal(err)
	}
	c := serve(t, ServerOptions{}, r).client(t, "d1")
	if n := (&AttachOptions{}).sector(c.agreed); n != 4096 {
		t.Errorf("attached with sectors of %d bytes", n)
	}
}

func TestReadOnlyDevice(t *testing.T) {
	dev := attachLoop(t, newImage(t, 1<<20), "--read-only")
	im, err := OpenImage(dev, 0)
	if err == nil {
		im.Close()
	}
	if !errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "" {
		t.Errorf("a read-only device: %v", err)
	}
}

// A program that takes no locks, as QEMU on Proxmox, is found by its descriptors.
func TestDeviceWithAWriterWithoutLocks(t *testing.T) {
	dev := attachLoop(t, newImage(t, 1<<20))
	hold := func(flags int) (stop func()) {
		f, err := os.OpenFile(dev, flags, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		program := exec.Command("sleep", "infinity")
		program.Stdin = f
		if err := program.Start(); err != nil {
			t.Fatal(err)
		}
		return func() { _, _ = program.Process.Kill(), program.Wait() }
	}
	defer hold(os.O_RDONLY)()
	if err := CheckDeviceWriters(dev); err != nil {
		t.Errorf("with a reader: %v", err)
	}
	im, err := OpenImage(dev, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(CheckDeviceWriters(dev), im.Close()); err != nil {
		t.Errorf("with a device that is served: %v", err)
	}

	dev = attachLoop(t, newImage(t, 1<<20))
	defer hold(os.O_RDWR)()
	if err := CheckDeviceWriters(dev); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("with a writer: %v", err)
	}
}

func TestUsersBehindAndAboveLoopDevices(t *testing.T) {
	expect := func(what, device string, want error) {
		t.Helper()
		if err := CheckDeviceWriters(device); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	file := newImage(t, 2<<20)
	first := attachLoop(t, file, "--sizelimit", "1048576")
	second := attachLoop(t, file, "--offset", "1048576")
	expect("beside a loop device over other bytes", first, nil)
	stacked := attachLoop(t, first)
	expect("stacked", stacked, nil)
	expect("beneath another loop device", first, redoubt.ErrState)

	f, err := os.OpenFile(file, os.O_RDWR, 0)
	noError(t, err)
	expect("with a writer of the file", second, redoubt.ErrState)
	expect("stacked, with a writer of the file", stacked, redoubt.ErrState)
	noError(t, f.Close())

	attachLoop(t, file)
	expect("beside a loop device over the same bytes", second, redoubt.ErrState)
}

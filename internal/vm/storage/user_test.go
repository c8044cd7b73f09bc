package storage

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestImagesOnAShareThatRefusesRoot(t *testing.T) {
	if os.Geteuid() != 0 || exec.Command("/usr/bin/python3", "-c", "import fusepy").Run() != nil {
		t.Skip("needs root and python3-fusepy")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), t.TempDir()
	must(exec.Command("sh", "-ec", `cd "$0"; chmod 755 . ..
		mkdir -m 755 export share; mkdir -m 700 export/private closed; touch closed/iso
		yes | head -c 1M >base; chmod 600 base
		for f in own readable private/own foreign; do qemu-img create -f qcow2 -F raw -b "$0/base" export/$f; chmod 600 export/$f; done
		chmod 644 export/readable; chown -R 4321 export; chown 4322 export/foreign`, dir).Run())
	share := exec.Command("/usr/bin/python3", "testdata/squash.py", dir+"/export", dir+"/share")
	mounted, err := share.StdoutPipe()
	must(errors.Join(err, share.Start()))
	t.Cleanup(func() {
		_, _, _ = syscall.Unmount(dir+"/share", syscall.MNT_DETACH), share.Process.Kill(), share.Wait()
	})
	_, err = mounted.Read(make([]byte, 1))
	must(err)

	h := NewHost(libvirt.New(dir+"/none"), "")
	h.qemuUser = func(context.Context) (*syscall.Credential, error) {
		return &syscall.Credential{Uid: 4321, Gid: 4321}, nil
	}
	disk := func(name string) libvirtxml.DomainDisk {
		var k libvirtxml.DomainDisk
		must(k.Unmarshal("<disk type='file'><driver type='qcow2'/><source file='" + filepath.Join(dir, "share", name) + "'/><target dev='vda'/></disk>"))
		return k
	}
	for _, name := range []string{"own", "readable", "private/own"} {
		t.Log(name)
		must(errors.Join(h.CheckFailover(ctx, disk(name))))
		d, err := h.Open(ctx, disk(name), true)
		must(err)
		must(errors.Join(d.WriteAt(bytes.Repeat([]byte("x"), 512), 0), d.Sync()))
		must(errors.Join(h.CheckFailover(ctx, disk(name)))) // as for a running VM
		if what := d.Interference(); what != "" {
			t.Error(what)
		}
		must(d.Close())
		d, err = h.Open(ctx, disk(name), false)
		must(err)
		got := make([]byte, 1024)
		if must(errors.Join(d.ReadAt(got, 0), d.Close())); string(got[511:513]) != "xy" {
			t.Errorf("got %q where the write ends and the backing file begins", got[511:513])
		}
	}
	if failover, _ := h.CheckFailover(ctx, disk("foreign")); !errors.Is(failover, fs.ErrPermission) {
		t.Errorf("an image that neither user can read: %v", failover)
	}
	must(os.Chmod(dir+"/export/own", 0o400))
	if failover, failback := h.CheckFailover(ctx, disk("own")); failover != nil || !errors.Is(failback, fs.ErrPermission) {
		t.Errorf("a read-only image: %v, %v", failover, failback)
	}
	for name, want := range map[string]error{"base": nil, "share/private/own": nil, "share/foreign": fs.ErrPermission, "closed/iso": fs.ErrPermission} {
		if err := h.CheckFile(ctx, filepath.Join(dir, name)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}

package source

import (
	"errors"
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// Check sees what a start would refuse, beside a daemon that serves the group, and
// leaves no trace.
func TestCheckBesideTheDaemon(t *testing.T) {
	b := newLossBed(t)
	check := func(want error) {
		t.Helper()
		if err := (&Config{DataDir: b.cfg.DataDir}).Check(b.cfg.Groups[0]); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	check(nil) // before the first start
	if _, err := os.Stat(b.cfg.DataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the check has left something: %v", err)
	}
	b.live(func(g *Group) {
		b.write('a')(g)
		check(nil)
		disks := b.cfg.Groups[0].Disks
		addDisk(t, &b.cfg, "d2", 1<<20)
		check(nil)
		b.cfg.Groups[0].Disks[1].Path += ".typo"
		check(redoubt.ErrNotFound)
		b.cfg.Groups[0].Disks = disks
		b.write('b')(g)
	})
	mount := b.unmount(b.journal)
	check(redoubt.ErrNotFound)
	mount()
	check(nil)
	b.cfg.Groups[0].Disks = []DiskConfig{{Name: "other", Path: b.cfg.Groups[0].Disks[0].Path}}
	check(redoubt.ErrInvalid) // a disk that is not named any more
}

// What looks like a virtual machine's file is refused before it is protected
// for the first time. Later a client may have written just that.
func TestNewDiskIsRaw(t *testing.T) {
	cfg := nbdConfig(t, "")
	begin := func(path, with string) {
		t.Helper()
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte(with), 0)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	refused := func() {
		t.Helper()
		h, err := Open(cfg)
		if err == nil {
			h.Close()
		}
		if !errors.Is(err, redoubt.ErrInvalid) {
			t.Fatalf("a qcow2 image: %v", err)
		}
	}
	served := func() {
		t.Helper()
		h, _ := openOne(t, cfg)
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}
	const qcow2 = "QFI\xfb"
	disks := cfg.Groups[0].Disks
	begin(disks[0].Path, qcow2)
	refused()
	refused() // the first attempt has made nothing known
	disks[0].Raw = true
	served()
	disks[0].Raw = false
	served()

	addDisk(t, &cfg, "d2", 1<<20)
	path := cfg.Groups[0].Disks[1].Path
	begin(path, qcow2)
	refused()
	begin(path, "\x00\x00\x00\x00")
	served()
	begin(path, qcow2)
	served()
}

package source

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
)

// A group whose disk is late stops no other one, is said to be missing and why, and
// is served as soon as its disk is there.
func TestLateDiskStopsNobody(t *testing.T) {
	cfg := nbdConfig(t, "")
	late := cfg.Groups[0]
	late.Name, late.Disks = "late", []DiskConfig{{Name: "d1", Path: filepath.Join(t.TempDir(), "mnt", "img")}}
	cfg.Groups = append(cfg.Groups, late)
	if h, err := Open(cfg); err == nil {
		h.Close()
		t.Fatal("without KeepTrying it is an error")
	}

	cfg.KeepTrying = true
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { h.Run(ctx); close(done) }()
	defer func() {
		cancel()
		<-done
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}()
	g, err := h.Group("g")
	if err != nil || g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true) != nil {
		t.Fatalf("the other group is not served: %v", err)
	}
	if _, err := h.Group("late"); !errors.Is(err, redoubt.ErrUnavailable) || redoubt.Hint(err) == "" {
		t.Errorf("asked for the late group: %v", err)
	}
	if f := h.Failures(); len(f) != 1 || f[0].ID != "late" || !errors.Is(f[0].Err, redoubt.ErrNotFound) || len(h.Groups()) != 1 {
		t.Errorf("failures %+v, groups %d", f, len(h.Groups()))
	}

	img := late.Disks[0].Path
	if err := errors.Join(os.Mkdir(filepath.Dir(img), 0o700), os.WriteFile(img, make([]byte, 1<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the late group", func() bool { return len(h.Failures()) == 0 && len(h.Groups()) == 2 })
	if g, err := h.Group("late"); err != nil || g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true) != nil {
		t.Errorf("the late group takes no writes: %v", err)
	}
}

// A data_dir that is mounted while the daemon runs is taken as it is, and known again
// at the next start.
func TestDataDirComesLate(t *testing.T) {
	b := newLossBed(t)
	b.cfg.Groups[0].JournalDir = ""
	b.live(b.write('a'))
	if _, ok, err := readTrace(b.cfg.Groups[0].Disks[0].Path); err != nil || !ok {
		t.Skip("the file system keeps no extended attributes: ", err)
	}
	mount := b.unmount(b.cfg.DataDir)
	b.cfg.KeepTrying = true
	h, err := Open(b.cfg)
	b.must(err)
	if len(h.Failures()) != 1 {
		t.Error("the group is served without its data_dir")
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { h.Run(ctx); close(done) }()
	mount()
	eventually(t, "the group", func() bool { return len(h.Groups()) == 1 })
	b.holds('a')(h.Groups()[0])
	cancel()
	<-done
	b.must(h.Close())
	b.cfg.KeepTrying = false
	b.must(os.RemoveAll(b.cfg.groupDir("g"))) // by hand, as documented: the folder of groups is the right one
	b.live(b.holds('a'))
}

// A group whose port is taken keeps no socket of the attempts to open it, and is served
// when the port is free.
func TestTakenPortIsWaitedFor(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := nbdConfig(t, taken.Addr().String())
	cfg.Sockets = handover.NewSockets(nil)
	for range 3 {
		if h, err := Open(cfg); err == nil {
			h.Close()
			t.Fatal("the port is taken, and the group is served")
		}
	}
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	h, _ := openOne(t, cfg)
	if err := h.Close(); err != nil {
		t.Error(err)
	}
	s := handover.State{Listeners: cfg.Sockets.Hand()}
	defer s.Close()
	if len(s.Listeners) != 2 {
		t.Errorf("a socket and a port are served, and these are kept: %+v", s.Listeners)
	}
}

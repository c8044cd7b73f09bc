package blockdev

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

var errNeedsSpace = vfs.NeedsSpace{Err: syscall.ENOSPC}

// The backing is full until the memory or the journal is, and then the group ends or continues.
func TestFullBackingLosesNoWrite(t *testing.T) {
	for _, then := range []string{"room", "room for the journal", "power cut", "close"} {
		t.Run(then, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { fullBacking(t, then) }) })
	}
}

func fullBacking(t *testing.T, then string) {
	const size, piece = 1 << 20, 128 << 10
	r := newRig(t, GroupOptions{MemoryLimit: 4 << 20, FullWait: 2 * time.Second, BacklogBytes: -1}, nil, size)
	if then == "room for the journal" {
		r.j.SetMaxBytes(2 << 20)
	}
	want, writes := make([]byte, size), 0
	write := func() error {
		writes++
		p, off := bytes.Repeat([]byte{byte(writes)}, piece), writes*piece%size
		err := r.g.Volumes()[0].Write(p, uint64(off), true)
		if err == nil {
			copy(want[off:], p)
		}
		return err
	}
	r.disks[0].setFail(errNeedsSpace)
	err := write()
	for err == nil {
		err = write()
	}
	if errnoOf(err) != errNoSpace || writes < 10 {
		t.Fatalf("write %d: %v", writes, err)
	}

	rng := seeded.Rand(t)
	switch then {
	case "power cut":
		fs, disk := r.fs.Clone(rng), r.disks[0].after(rng)
		r.kill()
		r.fs, r.disks[0] = fs, disk
		disk.setFail(errNeedsSpace)
		r.open(t)
	case "close":
		if r.close(t); r.g.Err() == nil {
			t.Error("the closed group does not report its unapplied writes")
		}
		r.open(t)
	}
	replaced := r.j.Head().LSN - size/piece // the backing does not need the writes up to here
	if err := r.g.Drain(t.Context()); !errors.Is(err, syscall.ENOSPC) || r.g.NoSpace() == nil || r.j.Applied() > replaced {
		t.Errorf("while full: Drain returns %v, NoSpace returns %v, and LSN %d is applied", err, r.g.NoSpace(), r.j.Applied())
	}
	if d := differ(content(t, r.g.Volumes()[0]), want); d != "" {
		t.Errorf("read while full: %s", d)
	}

	time.AfterFunc(time.Second, func() { r.disks[0].setFail(nil) })
	noError(t, write())
	time.Sleep(time.Minute)
	noError(t, errors.Join(r.g.Err(), r.g.NoSpace()))
	if d := differ(r.disks[0].after(rng).now, want); d != "" {
		t.Errorf("the backing afterwards: %s", d)
	}
	r.close(t)
}

func TestSyncWithoutSpaceIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, GroupOptions{}, nil, 4096)
		defer r.close(t)
		noError(t, r.g.Volumes()[0].Write(make([]byte, 4096), 0, true))
		time.Sleep(time.Second) // written, but not synced
		r.disks[0].setFail(syscall.ENOSPC)
		time.Sleep(time.Minute)
		r.disks[0].setFail(nil)
		if err := r.g.Drain(t.Context()); !errors.Is(err, redoubt.ErrFailed) {
			t.Errorf("got %v, want a failed group", err)
		}
	})
}

func TestImageOnAFullFileSystemCanRetry(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4k"); err != nil {
		t.Skipf("this host mounts no tmpfs: %v", err)
	}
	defer func() { noError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	path, p := filepath.Join(dir, "image"), make([]byte, 8192)
	noError(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 8192)))
	im, err := OpenImage(path, 0)
	noError(t, err)
	defer im.Close()
	for i, err := range []error{im.WriteAt(p, 0), im.WritevAt([][]byte{p}, 0), im.Zero(redoubt.Extent{Len: 8192}, false)} {
		if !vfs.CanRetry(err) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

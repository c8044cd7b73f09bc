package export

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestOverlayContinuesAfterAFullFileSystem(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=3m"); err != nil {
		t.Skipf("this host mounts no tmpfs: %v", err)
	}
	defer func() { check(syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	const runs = 300 // more than the first page of a log can list
	base := image(bytes.Repeat([]byte{1}, (2*runs+1)*overlayBlock))
	want, block := bytes.Clone(base), bytes.Repeat([]byte{2}, overlayBlock)
	o := openTest(t, dir, base)
	check(o.openCopy(true))
	for i := range uint64(runs) {
		off := 2 * i * overlayBlock
		check(errors.Join(o.WriteAt(block, off), o.adopt(base[:overlayBlock], off+overlayBlock, 0)))
		copy(want[off:], block)
	}
	compare := func(when string) {
		got := make([]byte, len(want))
		if err := o.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s: wrong content, or %v", when, err)
		}
	}
	const last = 2 * runs * overlayBlock
	attempt := func() []error {
		return []error{o.WriteAt(block[:512], last), o.WritevAt([][]byte{block}, last), o.Sync(), o.syncCopy(0)}
	}

	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, base, 0o600); !vfs.IsNoSpace(err) {
		t.Fatalf("filling the file system: %v", err)
	}
	for i, err := range attempt() {
		if !vfs.CanRetry(err) {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	compare("while full")

	check(os.Remove(ballast))
	check(errors.Join(attempt()...))
	copy(want[last:], block)
	check(o.Close())
	o = openTest(t, dir, base)
	defer o.Close()
	check(o.openCopy(false))
	if n := o.bytesAt(copied); n != runs*overlayBlock {
		t.Errorf("%d copied blocks were recorded, want %d", n/overlayBlock, runs)
	}
	compare("after reopening")
}

// Btrfs keeps an extent while any block of it is in use, and reports freed space only after a commit.
func TestReleaseFreesSpaceOnBtrfs(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a file system")
	}
	const size = 32 << 20
	dir, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	for _, c := range [][]string{{"truncate", "-s", "1G", image}, {"mkfs.btrfs", "-q", image}, {"mount", "-o", "loop,commit=300", image, dir}} {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			t.Skipf("cannot mount Btrfs: %v: %v: %s", c, err, out)
		}
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	free := func() uint64 { n, _, _ := vfs.Space(dir); return n }

	s := newOneNode(t)
	var short atomic.Bool
	s.stop()
	s.options.Dir, s.options.JournalMax = filepath.Join(dir, "exports"), 2*size
	s.options.space = func(string) (free, size uint64, err error) {
		if short.Load() {
			return 0, 1 << 40, nil
		}
		return 1 << 40, 1 << 40, nil
	}
	s.start()
	in := s.failOver()
	_, _, err := s.m.Grow(t.Context(), "g", "d", size)
	s.check(err)
	v, _ := in.Volume("d")
	for off := uint64(0); off < size; off += 1 << 20 {
		data := make([]byte, 1<<20)
		_, _ = rand.Read(data)
		s.check(v.Write(data, off, false))
	}
	s.check(in.disks.Drain(t.Context()))
	for off := uint64(0); off < size; off += 1 << 20 {
		s.check(in.disks.TrimIf(t.Context(), 1, redoubt.Extent{Off: off + overlayBlock, Len: 1<<20 - overlayBlock}, func() error { return nil }))
	}
	s.check(errors.Join(in.disks.Drain(t.Context()), vfs.SettleSpace(dir)))
	before := free()
	short.Store(true)
	s.until("the space", func() bool { return free() > before+size/4*3 })

	r := newFullRigOn(t, vfs.OS, dir, size)
	r.settle()
	s.check(vfs.SettleSpace(dir))
	before = free()
	if _, err := r.h.evict(room{reserve: leastReserve}); err != nil || free() < before+size/4*3 {
		t.Errorf("after an eviction, %d bytes are free instead of %d: %v", free(), before+size, err)
	}
}

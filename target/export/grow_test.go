package export

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestOverlayGrows(t *testing.T) {
	const small, large = 2*overlayBlock + 512, pieceSize + overlayBlock
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path, ones := filepath.Join(t.TempDir(), "disk"), bytes.Repeat([]byte{1}, 512)
	o, err := openOverlayFor(t, path, zeroBase{}, small)
	check(err)
	reopen := func(size uint64) {
		check(errors.Join(o.Sync(), o.Close()))
		o, err = openOverlayFor(t, path, zeroBase{}, size)
		check(err)
	}
	check(o.WriteAt(ones, small-512))
	if o.grow(large, func() error { return vfs.NeedsSpace{Err: syscall.ENOSPC} }) == nil || o.Size() != small {
		t.Fatal("the disk grew although its size was not stored")
	}
	reopen(small)
	check(o.grow(large, func() error { return nil }))
	check(errors.Join(o.WriteAt(ones, large-512), o.WriteAt(ones, 3*overlayBlock+512))) // the latter next to the old stamp
	reopen(large)
	defer o.Close()
	want, got := make([]byte, 4*overlayBlock), make([]byte, 4*overlayBlock)
	copy(want[small-512:], ones)
	copy(want[3*overlayBlock+512:], ones)
	if check(o.ReadAt(got, 0)); !bytes.Equal(got, want) {
		t.Error("the disk differs around its old end")
	}
	if check(o.ReadAt(got[:512], large-512)); !bytes.Equal(got[:512], ones) {
		t.Error("the disk differs at its new end")
	}
}

func TestDiskGrowsOnceTheHistoryHasItsSize(t *testing.T) {
	s := newOneNode(t)
	s.cut.Store(true)
	s.failOver()
	grow := func(size uint64) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := s.m.Grow(ctx, "g", "d", size)
		return err
	}
	if err := grow(4 << 20); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Fatalf("without the history: %v", err)
	}
	in := s.restart()
	if err := grow(2 << 20); !errors.Is(err, redoubt.ErrInvalid) || in.CurrentDisks()[0].Size != 1<<20 {
		t.Fatalf("a size that the history would refuse: %v, %v", err, in.CurrentDisks())
	}
	s.cut.Store(false)
	v, _ := in.Volume("d")
	s.until("the new size", func() bool { return v.Disk().Size == 4<<20 })
	s.store(in, 1000, 'a')
}

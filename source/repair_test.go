package source

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// zeroPoint is a secondary whose newest point has only zeros.
type zeroPoint struct {
	compare.Store
	at    redoubt.Position
	disks []redoubt.Disk
}

func (z zeroPoint) OpenImage(context.Context, pki.Identity, compare.Ask) (compare.Image, error) {
	return z, nil
}
func (z zeroPoint) Position() redoubt.Position { return z.at }
func (z zeroPoint) Disks() []redoubt.Disk      { return z.disks }
func (z zeroPoint) Readable() bool             { return true }
func (z zeroPoint) Close() error               { return nil }
func (z zeroPoint) NextData(redoubt.DiskID, uint64) (redoubt.Extent, bool, error) {
	return redoubt.Extent{}, false, nil
}
func (z zeroPoint) Read(_ context.Context, _ redoubt.DiskID, p []byte, _ uint64) error {
	clear(p)
	return nil
}

// lateWrite lets a client write just after the repair has first looked for writes.
type lateWrite struct {
	compare.Writes
	write func()
}

func (w *lateWrite) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	seen, err := w.Writes.Since(lsn, fn)
	if write := w.write; write != nil {
		w.write = nil
		write()
	}
	return seen, err
}

func TestRepairKeepsAConcurrentWrite(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}()
	disks := g.authority.identity().members()
	block := compare.DiskExtent{Disk: disks[0].ID, Extent: redoubt.Extent{Len: 4096}}
	want := bytes.Repeat([]byte{7}, 4096)
	watch := g.verify.digests.Watch(g.journal)
	defer watch.Close()
	writes := &lateWrite{Writes: watch, write: func() {
		if err := g.disks.WriteIf(t.Context(), block.Disk, want, 0, func() error { return nil }); err != nil {
			t.Error(err)
		}
	}}
	c := compare.NewDirectClient(t.Context(), zeroPoint{at: g.journal.Head(), disks: disks}, pki.Identity{})
	defer c.Close()

	err := g.verify.restoreOnce(t.Context(), c, compare.Options{Group: g.cfg.Name, Writes: writes}, block)
	if !errors.Is(err, errWrittenMeanwhile) {
		t.Errorf("got %v, want %v", err, errWrittenMeanwhile)
	}
	got := make([]byte, 4096)
	if err := g.disks.ReadCurrent(block.Disk, got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the block begins with %v, error %v; want the client's write", got[:4], err)
	}
}

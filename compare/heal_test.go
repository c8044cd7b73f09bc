package compare

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const healUnit = 16 * LeafSize

// lossyWorld is a writer with one disk, and a server at LSN 0 that has lost some of it.
type lossyWorld struct {
	Image
	Store
	disk    []byte
	lost    []LostWrite
	writes  []redoubt.Extent // LSN i is at i-1
	sent    []redoubt.Extent
	onRead  func()
	onSend  func()
	holes   []redoubt.Extent
	trimmed uint64
	t       *testing.T
	trusted bool
	missing []redoubt.Extent
}

func (w *lossyWorld) OpenImage(context.Context, pki.Identity, Ask) (Image, error) { return w, nil }

func (w *lossyWorld) Close() error               { return nil }
func (w *lossyWorld) Hold(redoubt.LSN) error     { return nil }
func (w *lossyWorld) Position() redoubt.Position { return redoubt.Position{Epoch: 1} }
func (w *lossyWorld) Newest() redoubt.Position   { return w.Position() }

func (w *lossyWorld) Disks() []redoubt.Disk {
	return []redoubt.Disk{{ID: 1, Name: "a", Size: uint64(len(w.disk))}}
}

func (w *lossyWorld) NextData(redoubt.DiskID, uint64) (redoubt.Extent, bool, error) {
	return redoubt.Extent{}, false, nil
}

// LostWrites lists one write at a time.
func (w *lossyWorld) LostWrites(_ context.Context, d redoubt.Disk, from, _ uint64) ([]LostWrite, uint64, error) {
	for _, l := range w.lost {
		if e := l.Lost[0]; e.End() > from {
			l.Lost = []redoubt.Extent{e.Intersect(redoubt.Extent{Off: from, Len: d.Size})}
			return []LostWrite{l}, e.End(), nil
		}
	}
	return nil, d.Size, nil
}

func (w *lossyWorld) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	for _, e := range w.writes[lsn:] {
		fn(1, e)
	}
	return redoubt.LSN(len(w.writes)), nil
}

func (w *lossyWorld) write(p []byte, off uint64) {
	copy(w.disk[off:], p)
	w.writes = append(w.writes, redoubt.Extent{Off: off, Len: uint64(len(p))})
}

func (w *lossyWorld) WriteIf(_ context.Context, _ redoubt.DiskID, data []byte, off uint64, allowed func() error) error {
	if w.onSend != nil {
		w.onSend()
	}
	if err := allowed(); err != nil {
		return err
	}
	if !bytes.Equal(data, w.disk[off:][:len(data)]) {
		w.t.Errorf("the write at %d changes the disk", off)
	}
	w.write(data, off)
	w.sent = append(w.sent, w.writes[len(w.writes)-1])
	return nil
}

func (w *lossyWorld) TrimIf(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, allowed func() error) error {
	w.trimmed += e.Len
	return w.WriteIf(ctx, d, make([]byte, e.Len), e.Off, allowed)
}

type lossyDisks struct{ w *lossyWorld }

func (d lossyDisks) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	data := extents.Without(redoubt.Extent{Off: from, Len: uint64(len(d.w.disk)) - from}, d.w.holes)
	if len(data) == 0 {
		return redoubt.Extent{}, false
	}
	return data[0], true
}

func (d lossyDisks) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	copy(p, d.w.disk[off:])
	if d.w.onRead != nil {
		d.w.onRead()
	}
	return nil
}

func TestHealing(t *testing.T) {
	blocks := func(first, n uint64) redoubt.Extent { return redoubt.Extent{Off: first * LeafSize, Len: n * LeafSize} }
	checked, unchecked, end := blocks(2, 2), blocks(20, 1), redoubt.Extent{Off: 2 * healUnit, Len: 512}
	scribble := func(w *lossyWorld, off uint64) { w.write(bytes.Repeat([]byte{'c'}, LeafSize), off) }
	for _, c := range []struct {
		name                    string
		prepare                 func(*lossyWorld)
		sent                    []redoubt.Extent
		wrong, doubted, missing uint64
	}{
		{name: "trusted", prepare: func(*lossyWorld) {}, sent: []redoubt.Extent{checked, unchecked, end}},
		{name: "in doubt", prepare: func(w *lossyWorld) { w.trusted = false }, sent: []redoubt.Extent{checked}, doubted: unchecked.Len + end.Len},
		{name: "rotten beside the loss", prepare: func(w *lossyWorld) { w.disk[0]++ }, wrong: checked.Len, doubted: unchecked.Len + end.Len},
		{name: "written since the point", prepare: func(w *lossyWorld) { scribble(w, checked.Off) }, sent: []redoubt.Extent{blocks(3, 1), unchecked, end}},
		{name: "in doubt and written since", prepare: func(w *lossyWorld) { w.trusted = false; scribble(w, 0) }, doubted: checked.Len + unchecked.Len + end.Len},
		{name: "written during the read", prepare: func(w *lossyWorld) { w.onRead = func() { scribble(w, checked.Off) } }, sent: []redoubt.Extent{blocks(3, 1), unchecked, end}},
		{name: "written at the last moment", prepare: func(w *lossyWorld) { w.onSend = func() { scribble(w, checked.Off) } }, sent: []redoubt.Extent{unchecked, end}},
		{name: "partly missing", prepare: func(w *lossyWorld) { w.missing = []redoubt.Extent{blocks(0, 3)} }, sent: []redoubt.Extent{blocks(3, 1), unchecked, end}, missing: LeafSize},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &lossyWorld{disk: make([]byte, end.End()), trusted: true, t: t}
			_, _ = rand.NewChaCha8([32]byte{}).Read(w.disk)
			w.lost = []LostWrite{
				{Lost: []redoubt.Extent{{Off: checked.Off + 100, Len: LeafSize}}, Whole: blocks(0, 16), CRC: redoubt.Checksum(w.disk[:healUnit])},
				{Lost: []redoubt.Extent{unchecked}},
				{Lost: []redoubt.Extent{end}},
			}
			c.prepare(w)
			o := HealOptions{Group: "g", Disks: lossyDisks{w: w}, Writes: w, Trusted: func(redoubt.DiskID) bool { return w.trusted },
				Missing: func(redoubt.DiskID, redoubt.Extent) []redoubt.Extent { return w.missing },
				Sender:  w}
			client := NewDirectClient(t.Context(), w, pki.Identity{})
			defer client.Close()
			sweep := func() (h Healing) {
				for !h.Done {
					_, err := h.Step(t.Context(), client, o)
					noErr(t, err)
				}
				return h
			}
			if h := sweep(); !slices.Equal(w.sent, c.sent) || h.Wrong.Bytes != c.wrong || h.Doubted.Bytes != c.doubted || h.Missing.Bytes != c.missing {
				t.Errorf("sent %v, want %v: %+v", w.sent, c.sent, h)
			}
			sweep()
			if twice := func(e redoubt.Extent) bool { return slices.ContainsFunc(c.sent, e.Overlaps) }; slices.ContainsFunc(w.sent[len(c.sent):], twice) {
				t.Errorf("a second sweep sent %v again", w.sent[len(c.sent):])
			}
		})
	}
}

func TestHealingKeepsADiskThin(t *testing.T) {
	const size, unit = 8 << 20, redoubt.MaxWriteData
	w := &lossyWorld{t: t, disk: make([]byte, size), lost: []LostWrite{{Lost: []redoubt.Extent{{Len: size}}}},
		holes: []redoubt.Extent{{Off: 0, Len: 1 << 20}, {Off: 2 << 20, Len: 1 << 20}, {Off: 3<<20 + LeafSize, Len: size - 3<<20 - LeafSize}}}
	w.disk[3<<20] = 1
	_, _ = rand.NewChaCha8([32]byte{}).Read(w.disk[1<<20:][:3*unit]) // The fourth unit is allocated zeros.
	client := NewDirectClient(t.Context(), w, pki.Identity{})
	defer client.Close()
	var h Healing
	steps := 0
	for ; !h.Done; steps++ {
		_, err := h.Step(t.Context(), client, HealOptions{Group: "g", Disks: lossyDisks{w}, Writes: w, Sender: w, JournalBytes: 16 * unit,
			Trusted: func(redoubt.DiskID) bool { return true }})
		noErr(t, err)
	}
	if h.Sent != size || w.trimmed != size-3*unit-LeafSize || len(w.sent) != 8 || steps != 3 {
		t.Errorf("%d steps sent %v, of which %d bytes were trims", steps, w.sent, w.trimmed)
	}
}

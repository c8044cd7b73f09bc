package compare

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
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
	for i, l := range w.lost {
		if l.Lost[0].Off >= from {
			return w.lost[i : i+1], l.Lost[0].Off + 1, nil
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

type lossyDisks struct {
	Disks
	w *lossyWorld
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
	var beforeSend func(*lossyWorld)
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
		{name: "written at the last moment", prepare: func(*lossyWorld) { beforeSend = func(w *lossyWorld) { scribble(w, checked.Off) } }, sent: []redoubt.Extent{unchecked, end}},
		{name: "partly missing", prepare: func(w *lossyWorld) { w.missing = []redoubt.Extent{blocks(0, 3)} }, sent: []redoubt.Extent{blocks(3, 1), unchecked, end}, missing: LeafSize},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &lossyWorld{disk: make([]byte, end.End()), trusted: true}
			_, _ = rand.NewChaCha8([32]byte{}).Read(w.disk)
			w.lost = []LostWrite{
				{Lost: []redoubt.Extent{{Off: checked.Off + 100, Len: LeafSize}}, Whole: blocks(0, 16), CRC: redoubt.Checksum(w.disk[:healUnit])},
				{Lost: []redoubt.Extent{unchecked}},
				{Lost: []redoubt.Extent{end}},
			}
			beforeSend = func(*lossyWorld) {}
			c.prepare(w)
			o := HealOptions{Group: "g", Disks: lossyDisks{w: w}, Writes: w, Trusted: func(redoubt.DiskID) bool { return w.trusted },
				Missing: func(redoubt.DiskID, redoubt.Extent) []redoubt.Extent { return w.missing },
				Send: func(_ context.Context, _ redoubt.DiskID, data []byte, off uint64, allowed func() error) error {
					beforeSend(w)
					if err := allowed(); err != nil {
						return err
					}
					if !bytes.Equal(data, w.disk[off:][:len(data)]) {
						t.Errorf("the write at %d changes the disk", off)
					}
					w.write(data, off)
					w.sent = append(w.sent, w.writes[len(w.writes)-1])
					return nil
				}}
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

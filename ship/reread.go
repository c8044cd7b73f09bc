package ship

import (
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// A copy record holds no data: the sender reads the disk when it ships the record, and so ships
// content that may be newer than the record's LSN. The first time, that does no harm. The source
// ends a copy with a baseline, which names the journal's head, or with a join, which it appends
// only after all copy records were acknowledged.
//
// A receiver that has lost what it acknowledged, for example by a restore from a backup, gets the
// records again. They now carry writes from after the join, or lie outside of the gap that they
// belonged to. So the sender adds a reread note to each such record, with the journal's head at the
// time of reading, and the receiver offers no point from the record up to that head.
// The same goes for a resize record whose range was filled by the copy records after it.
//
// The note is an entry of KindBaseline whose data is rereadTag and the head.
const rereadTag = "reread\x00\x01"

// noteReread adds a reread note at the present LSN.
func (b *Builder) noteReread(head redoubt.LSN) error {
	data := binary.BigEndian.AppendUint64([]byte(rereadTag), uint64(head))
	return b.Put(redoubt.KindBaseline, 0, redoubt.Extent{}, data, redoubt.Checksum(data))
}

// Reread returns the first reread note of a whole delta, or nil if it has none. The positions from
// that note up to, but not including, whole are no recovery points.
func (d *Delta) Reread() (first *Entry, whole redoubt.LSN, err error) {
	var raw []byte
	inflated := -1
	for i := range d.Entries {
		e := &d.Entries[i]
		if e.Kind != redoubt.KindBaseline || !e.HasData() || int(e.DataLen) != len(rereadTag)+8 {
			continue
		}
		if int(e.Block) != inflated {
			ref := d.Blocks()[e.Block]
			if raw, err = InflateBlock(ref, d.Encoded()[ref.Off:][:ref.Len], nil); err != nil {
				return nil, 0, err
			}
			inflated = int(e.Block)
		}
		note := raw[e.BlockOff:][:e.DataLen]
		head := redoubt.LSN(binary.BigEndian.Uint64(note[len(rereadTag):]))
		if string(note[:len(rereadTag)]) != rereadTag || head <= e.LSN {
			continue
		}
		if whole = max(whole, head); first == nil {
			first = e
		}
	}
	return first, whole, nil
}

// addReread is Sender.add for a record that needs a reread note.
func (s *Sender) addReread(b *Builder, w *redoubt.Write) (redoubt.LSN, error) {
	if _, err := s.add(b, w, false); err != nil {
		return 0, err
	}
	head := s.o.Journal.Head().LSN
	return head, b.noteReread(head)
}

// rereads reports whether w was acknowledged before, and its data has to be read from a disk again.
func (x *session) rereads(w *redoubt.Write) bool {
	reads := w.Kind == redoubt.KindCopy && w.Data == nil
	mayRead := (reads || w.Kind == redoubt.KindResize) && !x.s.o.SkipCopies
	if !mayRead || x.hello.Reverse || w.LSN > x.cur.Acked() {
		return false
	}
	return reads || x.copyFollows(w)
}

// copyFollows reports whether the journal may have a copy record for w's disk after w.
func (x *session) copyFollows(w *redoubt.Write) (found bool) {
	err := x.s.o.Journal.Places(w.LSN, func(next *redoubt.Write, _ journal.Place) bool {
		found = next.Kind == redoubt.KindCopy && next.Disk == w.Disk
		return !found
	})
	return found || err != nil
}

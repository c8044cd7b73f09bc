package journal

import "github.com/redoubt-dr/redoubt"

// MarkDirty durably adds ranges of a disk to the dirty map of the open gap. It is for
// content that the consumer lacks although no record wrote it.
//
// The gap must hold a record that the consumer has never been sent. Otherwise the
// consumer may turn out to have everything, and the gap is closed with its map.
func (j *Journal) MarkDirty(d redoubt.DiskID, ranges []redoubt.Extent) error {
	const op = "mark blocks as changed in journal"
	k := &j.gap
	k.work.Lock()
	defer k.work.Unlock()
	if k.fact == nil {
		return &redoubt.Error{Op: op, Object: j.dir, Err: redoubt.ErrState, Hint: "the journal tracks changed blocks only after it has filled up and dropped unreplicated writes, which is not the case now"}
	}
	add := blockMap{}
	for _, e := range ranges {
		add.add(d, e)
	}
	f := *k.fact
	f.Serial++
	if err := j.saveGap(op, &f, changeAdd, add); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dirty.or(add)
	k.taken = k.taken.without(add)
	k.fact, k.mark = &f, 0
	return nil
}

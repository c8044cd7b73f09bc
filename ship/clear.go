package ship

import "github.com/redoubt-dr/redoubt"

// ClearRecord returns a journal record that removes what the receiver holds of a disk, and
// leaves the sender's disk alone. A copy over older content begins with it, and can then
// skip the holes. The caller must afterwards announce all data of the disk, and no
// recovery point may include the disk until that is done.
//
// It is a copy record for the whole disk, which is shipped as a trim because it is too
// long to be read. If the journal gives it up, the disk becomes dirty as with any other copy
// record. A disk of at most 1 MiB is simply read, except in a stream of cuts.
func ClearRecord(d redoubt.Disk) redoubt.Write {
	return redoubt.Write{Disk: d.ID, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: d.Size}}
}

func clears(w *redoubt.Write) bool { return w.Extent.Len > maxCopy }

// addClear ships a ClearRecord as a trim.
func addClear(b *Builder, w *redoubt.Write) error {
	if err := b.Advance(w.LSN, w.Time); err != nil {
		return err
	}
	return b.Put(redoubt.KindTrim, w.Disk, w.Extent, nil, 0)
}

package dropped

import (
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Narrow returns the parts of a disk's sorted extents that were written, or must be copied, since
// the gap began.
func (t *Table) Narrow(id redoubt.DiskID, extents []redoubt.Extent) (narrowed []redoubt.Extent) {
	t.advance(t.journal.Head().LSN)
	for _, e := range extents {
		var parts []redoubt.Extent // separate extents are not merged
		for _, part := range pagesOf(e) {
			entries, complete := t.entries(id, part)
			if !complete {
				return extents
			}
			parts = appendSectors(parts, part, func(i int) bool { return entries[i] != untouched })
		}
		narrowed = append(narrowed, parts...)
	}
	return narrowed
}

// entries returns an entry for each sector of e, or nil if there is no table.
func (t *Table) entries(id redoubt.DiskID, e redoubt.Extent) (entries []entry, complete bool) {
	t.use(func(s *store) (err error) {
		entries, err = s.disk(id).entries(e)
		complete = s.Complete && err == nil
		return err
	})
	return entries, complete
}

// Disks are the disks that a journal's records are applied to.
type Disks interface {
	ReadCurrent(d redoubt.DiskID, p []byte, off uint64) error
	// Err returns only after every record that the journal has is visible to reads.
	Err() error
}

// Read fills p with whole sectors of a disk, and returns the ranges in it that do not hold what
// was last written to them. Clients may write meanwhile.
func (t *Table) Read(disks Disks, id redoubt.DiskID, p []byte, off uint64) (damaged []redoubt.Extent, err error) {
	if err := disks.ReadCurrent(id, p, off); err != nil {
		return nil, err
	}
	e := redoubt.Extent{Off: off, Len: uint64(len(p))}
	if want, _ := t.entries(id, e); len(mismatches(e, want, p)) == 0 {
		return nil, nil
	}
	for { // the table may only be behind the journal
		head := t.journal.Head().LSN
		t.advance(head)
		want, _ := t.entries(id, e)
		if err := errors.Join(disks.Err(), disks.ReadCurrent(id, p, off)); err != nil || want == nil {
			return nil, err
		}
		_, err := t.journal.Extents(head, func(w redoubt.Write) {
			if later := w.Extent.Intersect(e); w.Disk == id && w.Kind != redoubt.KindCopy && !later.Empty() {
				clear(want[(later.Off-off)/redoubt.SectorSize:][:later.Len/redoubt.SectorSize])
			}
		})
		if err == nil {
			return mismatches(e, want, p), nil
		} else if !errors.Is(err, redoubt.ErrGap) {
			return nil, err
		}
	}
}

func mismatches(e redoubt.Extent, want []entry, p []byte) []redoubt.Extent {
	if want == nil {
		return nil
	}
	return appendSectors(nil, e, func(i int) bool {
		return want[i] >= firstChecksum && !matches(want[i], p[i*redoubt.SectorSize:][:redoubt.SectorSize])
	})
}

// NextWritten returns the first range of a disk that holds written data and begins at or after
// from, which is 0 or the end of the previous range. Long zeroed ranges are left out.
func (t *Table) NextWritten(id redoubt.DiskID, from uint64) (e redoubt.Extent, ok bool) {
	if from == 0 {
		t.advance(t.journal.Head().LSN)
	}
	t.use(func(s *store) error {
		d := s.disk(id)
		pages := d.Stored.Iterator()
		for pages.AdvanceIfNeeded(uint32(from / pageSpan)); pages.HasNext() && !ok; {
			e = pageExtent(pages.Next())
			entries, err := d.entries(e)
			if err != nil {
				return err
			}
			ok = slices.Max(entries) >= firstChecksum
		}
		return nil
	})
	return e, ok
}

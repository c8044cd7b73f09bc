package dropped

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// disk holds the entries of one disk. Its exported fields are saved in the index. The sets Zeroed
// and Copied keep a trim or a copy of a whole disk from taking a page for every part of it.
type disk struct {
	Saved  redoubt.LSN `json:"saved"`  // in the file's header
	Stored pageSet     `json:"stored"` // pages that are in the file or in changed
	Zeroed pageSet     `json:"zeroed"` // pages whose sectors are zeros, unless the page is stored
	Copied pageSet     `json:"copied"` // pages whose untouched sectors count as unknown

	file    vfs.File // nil until the first save
	changed map[uint32]*page
}

// pageSet is a set of page numbers.
type pageSet struct{ roaring.Bitmap }

// MarshalText implements encoding.TextMarshaler.
func (s *pageSet) MarshalText() ([]byte, error) {
	s.RunOptimize()
	text, err := s.ToBase64()
	return []byte(text), err
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *pageSet) UnmarshalText(text []byte) error {
	if _, err := s.FromBase64(string(text)); err != nil {
		return err
	}
	return s.Validate()
}

func (d *disk) readPage(number uint32) (*page, redoubt.LSN, error) {
	b := make([]byte, pageBytes)
	if _, err := d.file.ReadAt(b, pageOffset(number)); err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", d.file.Name(), err)
	}
	return decodePage(b, number)
}

// checkHeader returns an error if the file was replaced by an older copy.
func (d *disk) checkHeader() error {
	_, saved, err := d.readPage(headerNumber)
	if err == nil && saved < d.Saved {
		return fmt.Errorf("%s is an older copy: %w", d.file.Name(), redoubt.ErrCorrupt)
	}
	return err
}

func (d *disk) page(number uint32) (p *page, err error) {
	switch {
	case d.changed[number] != nil:
		p = d.changed[number]
	case d.Stored.Contains(number):
		if p, _, err = d.readPage(number); err == nil {
			err = d.checkHeader()
		}
	case d.Zeroed.Contains(number):
		p = (*page)(slices.Repeat([]entry{zeroChecksum}, pageSectors))
	default:
		p = new(page)
	}
	return p, err
}

// entries returns an entry for each sector of e.
func (d *disk) entries(e redoubt.Extent) ([]entry, error) {
	out := make([]entry, 0, e.Len/redoubt.SectorSize)
	for number, part := range pagesOf(e) {
		p, err := d.page(number)
		if err != nil {
			return nil, err
		}
		least := untouched
		if d.Copied.Contains(number) {
			least = unknown
		}
		for _, stored := range p.entries(part) {
			out = append(out, max(stored, least))
		}
	}
	return out, nil
}

// apply records a write, a zeroing or a copy record.
func (d *disk) apply(w *redoubt.Write) error {
	for number, part := range pagesOf(w.Extent) {
		switch {
		case part.Len < pageSpan || len(w.Data) > 0:
			if err := d.applyToPage(w, number, part); err != nil {
				return err
			}
		case w.Kind.Zeroes():
			d.Zeroed.Add(number)
			d.Stored.Remove(number)
			delete(d.changed, number)
		default:
			d.Copied.Add(number)
		}
	}
	return nil
}

func (d *disk) applyToPage(w *redoubt.Write, number uint32, part redoubt.Extent) error {
	p, err := d.page(number)
	if err != nil {
		return err
	}
	before, entries := *p, p.entries(part)
	for i := range entries {
		switch {
		case len(w.Data) > 0:
			entries[i] = checksum(w.Data[int(part.Off-w.Extent.Off)+i*redoubt.SectorSize:][:redoubt.SectorSize])
		case w.Kind.Zeroes():
			entries[i] = zeroChecksum
		default:
			entries[i] = cmp.Or(entries[i], unknown)
		}
	}
	if *p != before {
		d.changed[number] = p
		d.Stored.Add(number)
	}
	return nil
}

// save writes the changed pages and the header, and syncs the file.
func (d *disk) save(upTo redoubt.LSN) error {
	d.changed[headerNumber] = new(page)
	for _, number := range slices.Sorted(maps.Keys(d.changed)) {
		if _, err := d.file.WriteAt(d.changed[number].encode(number, upTo), pageOffset(number)); err != nil {
			return err
		}
	}
	clear(d.changed)
	d.Saved = upTo
	return d.file.Sync()
}

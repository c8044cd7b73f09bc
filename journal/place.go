package journal

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// Place says where the data of a record lies. It holds until the record is
// trimmed, so at least until SetApplied has passed it. It names one use of a
// segment file, and never leads to the data of a later one.
type Place struct {
	seg *segment
	off int64
	n   uint32
	crc uint32
}

// Len returns the length of the data in bytes.
func (p Place) Len() int { return int(p.n) }

// notePlaces appends the places of ws, which are the batch at off of s.
func notePlaces(dst []Place, s *segment, off int64, ws []redoubt.Write) []Place {
	off += pageSize
	for i := range ws {
		dst = append(dst, Place{s, off, uint32(len(ws[i].Data)), ws[i].CRC})
		off += int64(len(ws[i].Data))
	}
	return dst
}

// ReadPlace fills b, which has p.Len() bytes, with the data at p, and verifies it
// by the checksum that came with the record (T4). redoubt.ErrGap: the record was
// trimmed; redoubt.ErrCorrupt: the disk gave something else than was written.
func (j *Journal) ReadPlace(p Place, b []byte) error {
	if err := j.readPlace(p, b); err != nil {
		return &redoubt.Error{Op: "read journal", Object: fmt.Sprintf("%s at %d", p.seg.file.Name(), p.off), Err: err, Hint: hintCorrupt}
	}
	return nil
}

func (j *Journal) readPlace(p Place, b []byte) error {
	j.mu.Lock()
	switch {
	case j.closed:
		j.mu.Unlock()
		return redoubt.ErrClosed
	case !p.seg.live:
		j.mu.Unlock()
		return fmt.Errorf("the journal segment has already been reused: %w", redoubt.ErrGap)
	}
	p.seg.pins++
	j.mu.Unlock()
	err := readFull(p.seg.file, b, p.off)
	j.mu.Lock()
	j.unpin(p.seg)
	j.mu.Unlock()
	if err == nil && redoubt.Checksum(b) != p.crc {
		err = fmt.Errorf("a journal record has a wrong checksum: %w", redoubt.ErrCorrupt)
	}
	return err
}

// Places calls fn with the records after LSN after, in order, until it returns
// false. It reads heads only: a record comes with the place of its data, and is
// valid during the call. redoubt.ErrGap: records after it were trimmed.
func (j *Journal) Places(after redoubt.LSN, fn func(*redoubt.Write, Place) bool) error {
	r, err := j.seek(after+1, nil)
	if r == nil || err != nil {
		return err
	}
	defer r.close()
	r.page = make([]byte, pageSize)
	var w redoubt.Write
	for {
		h, _, ok, err := r.next(false)
		if err != nil || !ok {
			return err
		}
		off := h.off + pageSize
		for i := range h.count {
			n := h.write(i, &w)
			if w.LSN > after && !fn(&w, Place{r.seg, off, uint32(n), w.CRC}) {
				return nil
			}
			off += int64(n)
		}
	}
}

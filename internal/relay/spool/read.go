package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Next returns the first LSN behind after that is here, durable or not, and its run; or zeros.
func (s *Spool) Next(after redoubt.LSN) (lsn redoubt.LSN, run uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.holding(after); f != nil {
		return max(after, f.start.last) + 1, f.run
	}
	return 0, 0
}

// Read returns the record that holds the LSN of Next, with its run, or redoubt.ErrNotFound.
// Damage makes a hole up to the end of its file.
func (s *Spool) Read(after redoubt.LSN) (Run, Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := s.holding(after); f != nil; f = s.holding(after) {
		from, end := f.from(f.read, after), f.end.off
		s.mu.Unlock()
		run, r, at, err := s.search(f, from, end, after)
		s.mu.Lock()
		switch {
		case !slices.Contains(s.files, f) || !f.holds(after): // trimmed or replaced meanwhile
		case err == nil:
			f.read = at
			return run, r, nil
		case errors.Is(err, redoubt.ErrCorrupt), errors.Is(err, redoubt.ErrVersion), errors.Is(err, fs.ErrNotExist):
			s.lose(f, fmt.Errorf("cannot read LSNs %d to %d: %w", at.last+1, f.last, err))
			if f.last = min(f.last, at.last); f == s.files[len(s.files)-1] {
				s.next = 0
			}
		default:
			return Run{}, Record{}, s.fail("read spool", err)
		}
	}
	return Run{}, Record{}, redoubt.ErrNotFound
}

// search returns where the record lies, or the damage.
func (s *Spool) search(f *file, from place, end int64, after redoubt.LSN) (run Run, found Record, at place, err error) {
	in, err := s.opt.FS.OpenFile(s.path(f), os.O_RDONLY, 0)
	if err != nil {
		return run, found, f.start, err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	if run, _, err = readRun(in, end); err != nil {
		return run, found, f.start, err
	}
	from, _ = skip(in, from, end, after)
	at, err = walk(in, from, end, func(r Record) bool {
		found = r
		return r.Last <= after
	})
	if err == nil && found.Last <= after {
		err = fmt.Errorf("the spool file ends before the last write that was synced to it: %w", redoubt.ErrCorrupt)
	}
	return run, found, at, err
}

// Backlog is what lies behind an LSN.
type Backlog struct {
	Bytes          int64
	Oldest, Newest int64 // Unix ns; 0: not known
}

// Backlog measures what lies behind after, by the heads of records.
func (s *Spool) Backlog(after redoubt.LSN) (b Backlog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.holding(after)
	if first == nil {
		return b
	}
	for _, f := range s.files {
		if f.holds(after) {
			b.Bytes, b.Newest = b.Bytes+f.end.off-f.start.off, f.end.time
		}
	}
	if in, err := s.opt.FS.OpenFile(s.path(first), os.O_RDONLY, 0); err == nil {
		first.looked, b.Oldest = skip(in, first.from(first.looked, after), first.end.off, after)
		b.Bytes -= first.looked.off - first.start.off
		_ = in.Close() // only read
	}
	return b
}

func (s *Spool) holding(after redoubt.LSN) *file {
	for _, f := range s.files {
		if f.holds(after) {
			return f
		}
	}
	return nil
}

func (f *file) holds(after redoubt.LSN) bool { return !f.empty() && f.last > after }

// from returns where to begin the search for what lies behind after: at the cursor if that will do.
func (f *file) from(cursor place, after redoubt.LSN) place {
	if cursor.off != 0 && cursor.last <= after {
		return cursor
	}
	return f.start
}

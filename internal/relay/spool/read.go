package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Read returns the record that holds the first LSN behind after that is here, with its run. The
// record begins behind after+1 at a hole, and may begin before it. Without one the error is
// redoubt.ErrNotFound. Damage makes a hole up to the end of its file.
func (s *Spool) Read(after redoubt.LSN) (Run, Record, error) {
	found, err := s.find(after, func(f *file) *place { return &f.read })
	return found.run, found.record, err
}

// Backlog is what lies behind an LSN.
type Backlog struct {
	Bytes          int64
	Oldest, Newest int64 // Unix ns
}

// Backlog measures what lies behind after. It reads the oldest record.
func (s *Spool) Backlog(after redoubt.LSN) (b Backlog) {
	found, _ := s.find(after, func(f *file) *place { return &f.looked }) // then whole files count
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		from := f.start
		if f == found.file {
			from, b.Oldest = found.at, found.record.FirstTime
		}
		if f.holds(after) {
			b.Bytes, b.Newest = b.Bytes+f.end.off-from.off, f.end.time
		}
	}
	return b
}

// Holds reports whether anything lies behind after.
func (s *Spool) Holds(after redoubt.LSN) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holding(after) != nil
}

func (f *file) holds(after redoubt.LSN) bool { return !f.empty() && f.last > after }

func (s *Spool) holding(after redoubt.LSN) *file {
	for _, f := range s.files {
		if f.holds(after) {
			return f
		}
	}
	return nil
}

type finding struct {
	file   *file
	at     place
	run    Run
	record Record
}

// find is Read. It begins at the file's cursor if it can, and moves that.
func (s *Spool) find(after redoubt.LSN, cursor func(*file) *place) (finding, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := s.holding(after); f != nil; f = s.holding(after) {
		from, end := f.start, f.end.off
		if c := *cursor(f); c.off != 0 && c.last <= after {
			from = c
		}
		s.mu.Unlock()
		found, err := s.search(f, from, end, after)
		s.mu.Lock()
		switch {
		case !slices.Contains(s.files, f) || !f.holds(after): // trimmed or replaced meanwhile
		case err == nil:
			*cursor(f) = found.at
			return found, nil
		case errors.Is(err, redoubt.ErrCorrupt), errors.Is(err, redoubt.ErrVersion), errors.Is(err, fs.ErrNotExist):
			s.lose(f, fmt.Errorf("LSN %d to %d: %w", found.at.last+1, f.last, err))
			f.last = min(f.last, found.at.last)
			if f == s.files[len(s.files)-1] {
				s.next = 0
			}
		default:
			return finding{}, s.fail("read spool", err)
		}
	}
	return finding{}, redoubt.ErrNotFound
}

func (s *Spool) search(f *file, from place, end int64, after redoubt.LSN) (found finding, err error) {
	found = finding{file: f, at: f.start}
	in, err := s.opt.FS.OpenFile(s.path(f), os.O_RDONLY, 0)
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	if found.run, _, err = readRun(in, end); err != nil {
		return found, err
	}
	found.at, err = walk(in, skip(in, from, end, after), end, func(r Record) bool {
		found.record = r
		return r.Last <= after
	})
	if err == nil && found.record.Last <= after {
		err = fmt.Errorf("the file ends before its mark: %w", redoubt.ErrCorrupt)
	}
	return found, err
}

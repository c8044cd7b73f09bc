package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Begin says that the records of a run follow, from the LSN first on. They replace what lies at
// and behind it. Another run that is not above the last is redoubt.ErrState. It needs no room.
func (s *Spool) Begin(run Run, first redoubt.LSN) error {
	if err := s.Rest(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case first == 0 || len(run.Warrant) > MaxWarrant:
		return s.fail("start a stream of writes in spool", fmt.Errorf("the stream of writes is invalid: its first LSN (%d) is 0, or its signed header (%d bytes) is too large: %w", first, len(run.Warrant), redoubt.ErrInvalid))
	case run.Number < s.run.Number, run.Number == s.run.Number && !bytes.Equal(run.Warrant, s.run.Warrant):
		return s.fail("start a stream of writes in spool", fmt.Errorf("the host opened replication stream %d, but the relay already has stream %d, and each new stream must have a higher number: %w", run.Number, s.run.Number, redoubt.ErrState))
	}
	if err := s.untrim(first - 1); err != nil {
		return s.fail("start a stream of writes in spool", err)
	}
	s.run, s.next = run, first
	s.cut(first - 1)
	keep := len(s.files)
	for keep > 0 && s.files[keep-1].empty() {
		keep--
	}
	return s.fail("start a stream of writes in spool", s.remove(keep, len(s.files)))
}

// Append adds the run's next record. Read finds it at once; it is durable after Sync. When the
// file system is full (vfs.IsNoSpace) the same record may be tried again.
func (s *Spool) Append(r Record) error {
	full, err := s.write(r)
	if full {
		return s.Rest()
	}
	return s.fail("append to spool", err)
}

func (s *Spool) write(r Record) (full bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.next == 0:
		return false, fmt.Errorf("the writes belong to a replication stream that has already ended: %w", redoubt.ErrFailed)
	case r.First != s.next || r.Last < r.First:
		return false, fmt.Errorf("LSNs %d to %d do not follow the spool's last LSN, %d: %w", r.First, r.Last, s.next-1, redoubt.ErrGap)
	case r.Size() > MaxRecord:
		return false, fmt.Errorf("the batch of writes is too large for the spool (%d bytes): %w", r.Size(), redoubt.ErrInvalid)
	case s.out == nil:
		if err := s.create(); err != nil {
			return false, err
		}
	}
	f := s.files[len(s.files)-1]
	if err := r.write(io.NewOffsetWriter(s.out, f.end.off)); err != nil {
		return false, errors.Join(err, s.out.Truncate(f.end.off))
	}
	f.end, f.last, s.next = f.end.behind(r), r.Last, r.Last+1
	f.size += r.Size()
	s.size.Add(r.Size())
	return f.size >= s.opt.FileSize, nil
}

// create begins a file. Its head is durable before it has its name, so a torn one is damage.
func (s *Spool) create() error {
	number := uint64(1)
	if n := len(s.files); n > 0 {
		number += s.files[n-1].number
	} else if err := vfs.MakeDir(s.opt.FS, s.opt.Dir, 1); err != nil {
		return err
	}
	at := s.run.start(s.next)
	f := &file{number: number, size: at.off, run: s.run.Number, start: at, durable: at, end: at, last: at.last}
	var out vfs.File
	err := vfs.WriteAtomic(s.opt.FS, s.path(f), s.run.head(s.next))
	if err == nil {
		out, err = s.opt.FS.OpenFile(s.path(f), os.O_RDWR, 0)
	}
	if err != nil {
		// It may have its name. Numbers are used again, and at the next start it would hide the lower ones.
		_ = s.opt.FS.Remove(s.path(f))
		return err
	}
	s.files, s.out = append(s.files, f), out
	s.size.Add(f.size)
	return nil
}

// Sync makes what was appended durable, while Append and Read go on. If it fails, that is taken
// back and the run has ended: a failed sync is never tried again.
func (s *Spool) Sync() error { return s.sync(false) }

// Rest is Sync, and closes the file: a spool at rest needs no other closing. A run may go on.
func (s *Spool) Rest() error { return s.sync(true) }

func (s *Spool) sync(rest bool) (err error) {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		return nil
	}
	f, out := s.files[len(s.files)-1], s.out
	for again := true; again && err == nil && f.durable.off < f.end.off; again = rest {
		to := f.end
		s.mu.Unlock()
		if err = out.Sync(); err == nil {
			err = writeMark(io.NewOffsetWriter(out, markAt), to) // durable with the next sync
		}
		s.mu.Lock()
		if err == nil {
			f.durable = to
		}
	}
	if err != nil {
		f.end, f.last, s.next = f.durable, min(f.last, f.durable.last), 0
		err = errors.Join(err, out.Truncate(f.end.off))
	}
	if err != nil || rest {
		err, s.out = errors.Join(err, out.Close()), nil
	}
	return s.fail("sync spool", err)
}

package spool

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Trim deletes the closed files that hold nothing behind upTo.
func (s *Spool) Trim(upTo redoubt.LSN) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.oldest(func(f *file) bool { return !f.holds(upTo) })
	if n == 0 {
		return nil
	}
	if s.noteTrimmed(upTo) != nil { // a full file system has room for it afterwards
		return s.fail("delete old files of spool", errors.Join(s.remove(0, n), s.noteTrimmed(upTo)))
	}
	return s.fail("delete old files of spool", s.remove(0, n))
}

// Void ends the runs below a number, and deletes their files.
func (s *Spool) Void(below uint64) error {
	s.end(func() bool { return s.run.Number < below })
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fail("delete old files of spool", s.remove(0, s.oldest(func(f *file) bool { return f.run < below })))
}

// Drop ends the run and deletes everything, with the folder. Begin must not be called meanwhile.
func (s *Spool) Drop() error {
	s.end(func() bool { return true })
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.remove(0, len(s.files)); err != nil {
		return s.fail("delete spool", err)
	}
	return s.fail("delete spool", s.opt.FS.RemoveAll(s.opt.Dir))
}

// end ends the run if it is over.
func (s *Spool) end(over func() bool) {
	s.mu.Lock()
	ends := over()
	if ends {
		s.next = 0
	}
	s.mu.Unlock()
	if ends {
		_ = s.Rest() // what it cannot sync is deleted anyway
	}
}

// oldest counts the closed files at the front that are spent. One whose head is damaged goes
// with the file behind it.
func (s *Spool) oldest(spent func(*file) bool) (n int) {
	for i, f := range s.files {
		if !spent(f) || s.out != nil && i == len(s.files)-1 {
			break
		}
		if f.start.off != 0 {
			n = i + 1
		}
	}
	return n
}

// remove deletes files[from:to], which lie at one end, from that end on: a power cut leaves no
// hole. It lets go of the lock between two files, for there may be thousands.
func (s *Spool) remove(from, to int) error {
	doomed := slices.Clone(s.files[from:to])
	if from > 0 {
		slices.Reverse(doomed)
	}
	for _, f := range doomed {
		i := slices.Index(s.files, f)
		if i < 0 {
			continue
		}
		if err := s.opt.FS.Remove(s.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.files = slices.Delete(s.files, i, i+1)
		s.size.Add(-f.size)
		s.mu.Unlock()
		err := s.opt.FS.SyncDir(s.opt.Dir)
		s.mu.Lock()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

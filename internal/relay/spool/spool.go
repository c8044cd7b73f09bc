// Package spool keeps the sealed deltas of one epoch of a group on a relay's disk, until the
// secondary has them. Its memory and the time to open it grow with its files, not its records.
package spool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Options say where a spool lies.
type Options struct {
	FS       vfs.FS
	Dir      string
	FileSize int64 // a file takes no more records once it has so many bytes
	// Lost is told of each damage to what was durable. It must not call the spool.
	Lost func(error)
}

// Spool is a queue of records in the order of their LSNs, perhaps with holes. Its methods may be
// called concurrently, but Begin and Append by one writer.
type Spool struct {
	opt  Options
	size atomic.Int64 // of all files

	syncing sync.Mutex // held, before mu, to sync or close out

	mu    sync.Mutex
	files []*file
	out   vfs.File // the last of files, while it takes records
	run   Run
	next  redoubt.LSN // that Append takes; 0: none before the next Begin
}

// file holds consecutive records of one run.
type file struct {
	number uint64
	size   int64
	run    uint64

	start, durable, end place
	// last is the last LSN that counts: below end.last if a later run has replaced the rest.
	last redoubt.LSN
	// read and looked are where Read and Backlog found their last records.
	read, looked place
}

func (f *file) empty() bool { return f.last <= f.start.last }

func (s *Spool) path(f *file) string { return files.Name(s.opt.Dir, f.number) }

func (s *Spool) fail(op string, err error) error {
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: op, Object: s.opt.Dir, Err: err}
}

// Open reads what a folder holds; one that is missing is made for the first record. Damage is no
// error: the spool has a hole there.
func Open(opt Options) (*Spool, error) {
	s := &Spool{opt: opt}
	numbers, err := files.List(opt.FS, opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	for i := 0; err == nil && i < len(numbers); i++ {
		err = s.load(numbers[i])
	}
	if err != nil {
		return nil, s.fail("open spool", err)
	}
	return s, nil
}

func (s *Spool) load(number uint64) error {
	f := &file{number: number}
	err := s.recover(f)
	if errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrVersion) {
		s.lose(f, err)
	} else if err != nil {
		return err
	}
	f.durable, f.last = f.end, f.end.last
	if f.start.off != 0 {
		s.cut(f.start.last)
		if n := len(s.files); n > 0 && s.files[n-1].run == f.run && s.files[n-1].number+1 != number {
			s.lose(f, fmt.Errorf("the preceding spool file is missing: %w", redoubt.ErrNotFound))
		}
	}
	s.files = append(s.files, f)
	s.size.Add(f.size)
	return nil
}

// recover finds the end of a file. It reads only what lies behind the mark.
func (s *Spool) recover(f *file) (err error) {
	in, err := s.opt.FS.OpenFile(s.path(f), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	if f.size, err = in.Size(); err != nil {
		return err
	}
	run, start, err := readRun(in, f.size)
	if err != nil {
		return err
	}
	s.run, f.run, f.start = run, run.Number, start
	from, damage := readMark(in)
	marked := damage == nil
	if marked && (from.off < start.off || from.off > f.size) {
		damage = cutShort(from, f.size)
	}
	if damage != nil {
		from = start
	}
	f.end, err = walk(in, from, f.size, func(Record) bool { return true })
	if err != nil && !errors.Is(err, redoubt.ErrCorrupt) { // what is torn behind the mark was not promised
		return err
	}
	if err == nil && !marked { // the mark alone is damaged
		damage = nil
	}
	if f.end != from {
		if err := settle(in, from.off, f.end.off); err != nil {
			return err
		}
	}
	return damage
}

// settle makes a tail durable that a killed process has left. It is written again: after a failed
// write-back Linux calls its pages clean, and a sync alone would succeed without writing them.
func settle(f vfs.File, from, to int64) error {
	if _, err := io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(f, from, to-from)); err != nil {
		return err
	}
	return f.Sync()
}

func cutShort(mark place, size int64) error {
	return fmt.Errorf("%d bytes were synced to the spool file, but it now has only %d bytes: %w", mark.off, size, redoubt.ErrCorrupt)
}

func (s *Spool) lose(f *file, err error) {
	s.opt.Lost(&redoubt.Error{Op: "read", Object: s.path(f), Err: err})
}

// cut makes nothing behind last count.
func (s *Spool) cut(last redoubt.LSN) {
	for i := len(s.files) - 1; i >= 0 && (s.files[i].empty() || s.files[i].last > last); i-- {
		s.files[i].last = min(s.files[i].last, last)
	}
}

// Stretch is a range of LSNs that one run has brought.
type Stretch struct {
	Run         uint64
	First, Last redoubt.LSN
}

// Held returns what is durable, in order.
func (s *Spool) Held() (held []Stretch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		switch last, n := min(f.last, f.durable.last), len(held); {
		case last <= f.start.last:
		case n > 0 && held[n-1].Run == f.run && held[n-1].Last == f.start.last:
			held[n-1].Last = last
		default:
			held = append(held, Stretch{f.run, f.start.last + 1, last})
		}
	}
	return held
}

// Size returns the bytes of all files of records. It does not wait.
func (s *Spool) Size() int64 { return s.size.Load() }

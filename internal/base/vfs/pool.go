package vfs

import (
	"container/list"
	"errors"
	"io/fs"
	"sync"
	"syscall"

	"github.com/redoubt-dr/redoubt"
)

// A Pool bounds the descriptors of a set of files that grows with the stored data. It closes the files
// that were used least recently, and opens them again by name when they are needed. Any call on such
// a file can therefore fail for lack of descriptors, which says nothing about the file's content.
type Pool struct {
	fs   FS
	flag int

	mu   sync.Mutex // never held during I/O
	idle list.List  // of the open files that nobody holds, the least recently used first
	max  int        // length of idle
}

// NewPool returns a pool that opens files again with the given flag.
func NewPool(fs FS, flag int) *Pool { return &Pool{fs: fs, flag: flag} }

// idleLimit returns a pool's share of the process's limit, which can change at any time.
func idleLimit() int {
	const reserved, share, most = 64, 16, 1024
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil || limit.Cur < reserved {
		return 0
	}
	return int(min((limit.Cur-reserved)/share, most))
}

// Add takes over an open file. The caller holds the result until it calls Release.
func (p *Pool) Add(f File) *Pooled {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.max = idleLimit()
	return &Pooled{pool: p, name: f.Name(), open: f, holds: 1}
}

// trim closes all but keep of the idle files, and unlocks p.mu.
func (p *Pool) trim(keep int) {
	var surplus []File
	for p.idle.Len() > keep {
		f := p.idle.Front().Value.(*Pooled)
		f.leaveIdle()
		surplus, f.open = append(surplus, f.open), nil
	}
	p.mu.Unlock()
	for _, f := range surplus {
		_ = f.Close() // writers sync before they release a file
	}
}

// Pooled is a File in a Pool. A writer must hold it from a write until the Sync, because a new
// descriptor may not report that the write-back has failed.
type Pooled struct {
	pool *Pool
	name string

	// Guarded by pool.mu:
	open   File // nil while there is no descriptor
	holds  int
	idle   *list.Element
	closed bool
}

func (f *Pooled) leaveIdle() {
	if f.idle != nil {
		f.pool.idle.Remove(f.idle)
		f.idle = nil
	}
}

// Hold keeps the file open until the matching Release.
func (f *Pooled) Hold() error {
	_, err := f.hold()
	return err
}

func (f *Pooled) hold() (File, error) {
	if open, err := f.adopt(nil); open != nil || err != nil {
		return open, err
	}
	p := f.pool
	opened, err := p.fs.OpenFile(f.name, p.flag, 0)
	if redoubt.IsExhausted(err) {
		p.mu.Lock()
		p.trim(0)
		opened, err = p.fs.OpenFile(f.name, p.flag, 0)
	}
	if err != nil {
		return nil, err
	}
	open, err := f.adopt(&opened)
	if opened != nil {
		_ = opened.Close() // another goroutine has opened or closed the file meanwhile
	}
	return open, err
}

// adopt holds and returns the open file. If there is none, it takes *opened, if that is given.
func (f *Pooled) adopt(opened *File) (File, error) {
	f.pool.mu.Lock()
	defer f.pool.mu.Unlock()
	if f.closed {
		return nil, pathErr("use", f.name, fs.ErrClosed)
	}
	if f.open == nil && opened != nil {
		f.open, *opened = *opened, nil
		f.pool.max = idleLimit()
	}
	if f.open != nil {
		f.leaveIdle()
		f.holds++
	}
	return f.open, nil
}

// Release ends a hold.
func (f *Pooled) Release() {
	p := f.pool
	p.mu.Lock()
	if f.holds--; f.holds == 0 && !f.closed {
		f.idle = p.idle.PushBack(f)
	}
	p.trim(p.max)
}

// Close closes the file for good, even if it is held.
func (f *Pooled) Close() error {
	f.pool.mu.Lock()
	open := f.open
	f.leaveIdle()
	f.open, f.closed = nil, true
	f.pool.mu.Unlock()
	if open == nil {
		return nil
	}
	return open.Close()
}

// Size does not open the file, so that a pass over all files leaves those in use open.
func (f *Pooled) Size() (int64, error) {
	if open, err := f.adopt(nil); err != nil {
		return 0, err
	} else if open != nil {
		defer f.Release()
		return open.Size()
	}
	info, err := f.pool.fs.Stat(f.name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Detached is like the function of that name. A file without a descriptor is detached if it is missing.
func (f *Pooled) Detached() bool {
	if open, _ := f.adopt(nil); open != nil {
		defer f.Release()
		return Detached(open, f.name)
	}
	_, err := f.Size()
	return errors.Is(err, fs.ErrNotExist)
}

// Uncache makes the next read of a range go to the disk, where that is possible.
func (f *Pooled) Uncache(off, n int64) error {
	return f.do(func(open File) error {
		if u, ok := open.(interface{ Uncache(off, n int64) error }); ok {
			return u.Uncache(off, n)
		}
		return nil
	})
}

func (f *Pooled) transfer(fn func(File) (int, error)) (int, error) {
	open, err := f.hold()
	if err != nil {
		return 0, err
	}
	defer f.Release()
	return fn(open)
}

func (f *Pooled) do(fn func(File) error) error {
	_, err := f.transfer(func(open File) (int, error) { return 0, fn(open) })
	return err
}

func (f *Pooled) Name() string { return f.name }
func (f *Pooled) Sync() error  { return f.do(File.Sync) }

func (f *Pooled) ReadAt(p []byte, off int64) (int, error) {
	return f.transfer(func(open File) (int, error) { return open.ReadAt(p, off) })
}

func (f *Pooled) WriteAt(p []byte, off int64) (int, error) {
	return f.transfer(func(open File) (int, error) { return open.WriteAt(p, off) })
}

func (f *Pooled) WritevAt(bufs [][]byte, off int64) (int, error) {
	return f.transfer(func(open File) (int, error) { return open.WritevAt(bufs, off) })
}

func (f *Pooled) Truncate(size int64) error {
	return f.do(func(open File) error { return open.Truncate(size) })
}

func (f *Pooled) Allocate(off, n int64) error {
	return f.do(func(open File) error { return open.Allocate(off, n) })
}

func (f *Pooled) PunchHole(off, n int64) error {
	return f.do(func(open File) error { return open.PunchHole(off, n) })
}

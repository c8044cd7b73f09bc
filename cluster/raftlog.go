package cluster

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// raftLog is raft-wal's log and stable store, which goes on when there is room
// again after a full disk. raft-wal itself gives up for ever when it cannot make
// the next log file: this one is then opened anew, which makes it.
type raftLog struct {
	dir  string
	log  hclog.Logger
	meta walMetaStore
	room reserve

	mu  sync.RWMutex // held to exchange cur
	cur *wal.WAL
}

func openRaftLog(dir string, log hclog.Logger) (*raftLog, error) {
	l := &raftLog{dir: dir, log: log, room: reserve{dir: dir}}
	var err error
	if l.cur, err = l.open(); vfs.IsNoSpace(err) && l.room.spend() {
		l.cur, err = l.open()
	}
	if err != nil {
		return nil, errors.Join(err, l.meta.BoltMetaDB.Close())
	}
	return l, nil
}

func (l *raftLog) open() (*wal.WAL, error) {
	return wal.Open(l.dir, wal.WithSegmentSize(walSegment), wal.WithLogger(l.log), wal.WithMetaStore(&l.meta),
		wal.WithSegmentFiler(segment.NewFiler(l.dir, thriftyFS{walfs.New()})))
}

// thriftyFS makes log files also where there is no room for a whole one.
type thriftyFS struct{ types.VFS }

// Create implements types.VFS.
func (f thriftyFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	w, err := f.VFS.Create(dir, name, size)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		_ = os.Remove(filepath.Join(dir, name)) // what could not be preallocated; if it stays, the next line says so
		w, err = f.VFS.Create(dir, name, 0)
	}
	return w, err
}

// with calls f with the log, which is not exchanged meanwhile.
func (l *raftLog) with(f func(*wal.WAL) error) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return f(l.cur)
}

// StoreLog implements raft.LogStore.
func (l *raftLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l *raftLog) StoreLogs(es []*raft.Log) error {
	vfs.BeforeSync(l.dir) // raft-wal does not use vfs.
	l.room.keep()
	err := l.append(es)
	if vfs.IsNoSpace(err) && l.room.spend() {
		err = l.append(es)
	}
	return err
}

// append stores the entries, in the next log file if raft-wal has given up making it.
func (l *raftLog) append(es []*raft.Log) error {
	store := func(w *wal.WAL) error { return w.StoreLogs(es) }
	err := l.with(store)
	if !errors.Is(err, types.ErrSealed) {
		return err
	}
	if err := l.reopen(); err != nil {
		return err
	}
	return l.with(store)
}

// reopen opens the log anew beside the present one, which goes on being read if that fails.
func (l *raftLog) reopen() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, err := l.open()
	if err != nil {
		return err
	}
	old := l.cur
	l.cur = w
	return old.Close()
}

// FirstIndex implements raft.LogStore.
func (l *raftLog) FirstIndex() (i uint64, err error) {
	err = l.with(func(w *wal.WAL) error { i, err = w.FirstIndex(); return err })
	return i, err
}

// LastIndex implements raft.LogStore.
func (l *raftLog) LastIndex() (i uint64, err error) {
	err = l.with(func(w *wal.WAL) error { i, err = w.LastIndex(); return err })
	return i, err
}

// GetLog implements raft.LogStore.
func (l *raftLog) GetLog(i uint64, e *raft.Log) error {
	return l.with(func(w *wal.WAL) error { return w.GetLog(i, e) })
}

// DeleteRange implements raft.LogStore.
func (l *raftLog) DeleteRange(lo, hi uint64) error {
	return l.with(func(w *wal.WAL) error { return w.DeleteRange(lo, hi) })
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l *raftLog) IsMonotonic() bool { return true }

// Set implements raft.StableStore.
func (l *raftLog) Set(k, v []byte) error {
	vfs.BeforeSync(l.dir)
	return l.with(func(w *wal.WAL) error { return w.Set(k, v) })
}

// Get implements raft.StableStore.
func (l *raftLog) Get(k []byte) (v []byte, err error) {
	err = l.with(func(w *wal.WAL) error { v, err = w.Get(k); return err })
	return v, err
}

// SetUint64 implements raft.StableStore.
func (l *raftLog) SetUint64(k []byte, v uint64) error {
	vfs.BeforeSync(l.dir)
	return l.with(func(w *wal.WAL) error { return w.SetUint64(k, v) })
}

// GetUint64 implements raft.StableStore.
func (l *raftLog) GetUint64(k []byte) (v uint64, err error) {
	err = l.with(func(w *wal.WAL) error { v, err = w.GetUint64(k); return err })
	return v, err
}

// Close waits for a log file that is being made, and closes the log.
func (l *raftLog) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	const none = math.MaxUint64 // an entry that no log has: raft-wal waits, and deletes nothing
	return errors.Join(l.cur.DeleteRange(none, none), l.cur.Close(), l.meta.BoltMetaDB.Close())
}

package cluster

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// A log file is full after this much; the next one is made in the background.
var fileful = make([]byte, walSegment)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func openStoreAt(t *testing.T, dir string) *store {
	t.Helper()
	s, err := openStore(dir, quiet(), newWatchdog(time.Minute, func(error) {}), func([]*raft.Log) {}, func(error) {})
	noErr(t, err)
	return s
}

// append1 appends one entry behind the last.
func append1(s *store, data []byte) error {
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	return s.log.StoreLog(&raft.Log{Index: last + 1, Term: 1, Type: raft.LogNoop, Data: data})
}

// rotating is the meta store of a process that dies while a log file is rotated.
type rotating struct {
	metadb.BoltMetaDB
	from      uint64 // how many files the state has then
	at, after chan struct{}
}

func (m *rotating) CommitState(s types.PersistentState) error {
	if m.from > 0 {
		close(m.at)
		<-m.after
		return os.ErrClosed
	}
	return m.BoltMetaDB.CommitState(s)
}

// killedWhileRotating returns a copy of a node's folder as a power cut leaves it
// after a log file was filled, and before the meta database says so.
func killedWhileRotating(t *testing.T, dir string) string {
	t.Helper()
	noErr(t, os.MkdirAll(filepath.Join(dir, walDir), 0o700))
	m := &rotating{at: make(chan struct{}), after: make(chan struct{})}
	w, err := wal.Open(filepath.Join(dir, walDir), wal.WithSegmentSize(walSegment), wal.WithMetaStore(m), wal.WithLogger(newRaftLogger(quiet())))
	noErr(t, err)
	m.from = 1
	next := raft.Log{Index: 1, Term: 1}
	if last, err := w.LastIndex(); err == nil && last > 0 {
		noErr(t, w.GetLog(last, &next))
		next.Index++
	}
	noErr(t, w.StoreLog(&raft.Log{Index: next.Index, Term: next.Term, Type: raft.LogNoop, Data: fileful}))
	<-m.at
	cut := t.TempDir()
	noErr(t, os.CopyFS(cut, os.DirFS(dir)))
	close(m.after)
	noErr(t, w.Close())
	return cut
}

func TestLogGoesOnAfterAKillWhileRotating(t *testing.T) {
	dir := killedWhileRotating(t, t.TempDir())
	for start := range uint64(2) {
		s := openStoreAt(t, dir)
		noErr(t, append1(s, []byte("next")))
		if last, err := s.log.LastIndex(); err != nil || last != start+2 {
			t.Errorf("start %d: last entry %d, %v", start, last, err)
		}
		var l raft.Log
		noErr(t, s.log.GetLog(1, &l))
		if len(l.Data) != len(fileful) {
			t.Errorf("start %d: the first entry has %d bytes", start, len(l.Data))
		}
		s.close()
		if _, err := readMeta(dir); err != nil {
			t.Error(err)
		}
	}
}

// The batch that fills a file is cut off behind its index: nobody has an answer, and the file is not full.
func TestLogGoesOnAfterATornSeal(t *testing.T) {
	dir := killedWhileRotating(t, t.TempDir())
	files, err := filepath.Glob(filepath.Join(dir, walDir, "*.wal"))
	noErr(t, err)
	st, err := os.Stat(files[0])
	noErr(t, err)
	noErr(t, os.Truncate(files[0], st.Size()-walFrameSize)) // its commit
	s := openStoreAt(t, dir)
	defer s.close()
	if last, err := s.log.LastIndex(); err != nil || last != 0 {
		t.Errorf("last entry %d, %v", last, err)
	}
	noErr(t, append1(s, []byte("next")))
}

func TestProperStopWaitsForTheRotation(t *testing.T) {
	dir := t.TempDir()
	for i := range 5 {
		s := openStoreAt(t, dir)
		if err := append1(s, fileful); err != nil {
			t.Fatalf("start %d: %v", i, err)
		}
		s.close()
		m, err := readMeta(dir)
		noErr(t, err)
		if len(m.Files) != i+2 {
			t.Fatalf("stop %d: %d files, the last one is full", i, len(m.Files))
		}
	}
}

// A secondary of one node has nobody who could bring it a snapshot.
func TestSingleNodeLeadsAfterAKillWhileRotating(t *testing.T) {
	s := newSite(t, 1)
	h := s.nodes[0]
	c := createG("g")
	c.K, c.M = 1, 0
	s.propose(h, c)
	h.stop()
	h.dir = killedWhileRotating(t, h.dir)
	h.start()
	s.eventually(func() bool { _, ok := h.node.Catalog().Group("g"); return h.node.IsLeader() && ok }, "the node leads again")
	c.ID, c.UUID = "h", "uuid-h"
	s.propose(h, c)
}

// smallDisk is a file system of size bytes. fill takes all of its room but left, until free.
func smallDisk(t *testing.T, size string) (root string, fill func(left int64), free func()) {
	t.Helper()
	root = t.TempDir()
	if err := unix.Mount("tmpfs", root, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("this host mounts no tmpfs: %v", err)
	}
	// The libraries leave files open after a failure, until the garbage collector closes them.
	t.Cleanup(func() { noErr(t, unix.Unmount(root, unix.MNT_DETACH)) })
	ballast := filepath.Join(root, "ballast")
	fill = func(left int64) {
		t.Helper()
		var fs unix.Statfs_t
		noErr(t, unix.Statfs(root, &fs))
		f, err := os.Create(ballast)
		noErr(t, err)
		noErr(t, unix.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bfree)*fs.Bsize-left))
		noErr(t, f.Close())
	}
	return root, fill, func() { noErr(t, os.Remove(ballast)) }
}

// No file can be made when a log file is full.
func TestLogGoesOnWhenFilesCanBeMadeAgain(t *testing.T) {
	root, _, _ := smallDisk(t, "40m,nr_inodes=16")
	s := openStoreAt(t, root)
	defer s.close()
	var made []string
	for {
		f, err := os.CreateTemp(root, "ballast")
		if err != nil {
			break
		}
		made = append(made, f.Name())
		noErr(t, f.Close())
	}
	noErr(t, append1(s, fileful))
	if err := append1(s, []byte("next")); err == nil {
		t.Error("there was a file for the next entry")
	}
	var l raft.Log
	noErr(t, s.log.GetLog(1, &l))
	for _, name := range made {
		noErr(t, os.Remove(name))
	}
	noErr(t, append1(s, []byte("next")))
}

// There is little room, or none, when a log file is full. The log goes on as soon as there is some.
func TestLogGoesOnWhenThereIsRoomAgain(t *testing.T) {
	root, fill, free := smallDisk(t, "40m")
	for _, left := range []int64{0, 8 << 10, 12 << 10, 16 << 10, 20 << 10, 64 << 10, 3 << 20} {
		dir, err := os.MkdirTemp(root, "node")
		noErr(t, err)
		s := openStoreAt(t, dir)
		noErr(t, append1(s, fileful[:walSegment-4096]))
		fill(left)
		for err == nil { // the first one fills the file
			err = append1(s, fileful[:8000])
		}
		t.Logf("%d bytes were free: %v", left, err)
		last, err := s.log.LastIndex()
		noErr(t, err)
		var l raft.Log
		noErr(t, s.log.GetLog(last, &l))
		free()
		if err := append1(s, fileful[:8000]); err != nil {
			t.Errorf("%d bytes were free: there is room again: %v", left, err)
		}
		s.close()
		s = openStoreAt(t, dir)
		if now, err := s.log.LastIndex(); err != nil || now != last+1 {
			t.Errorf("%d bytes were free: the last entry is %d after a restart, not %d: %v", left, now, last+1, err)
		}
		s.close()
		noErr(t, os.RemoveAll(dir))
	}
}

func TestTruncatedMetaDatabase(t *testing.T) {
	dir := t.TempDir()
	l, err := openRaftLog(dir, newRaftLogger(quiet()))
	noErr(t, err)
	noErr(t, l.Close())
	noErr(t, os.Truncate(filepath.Join(dir, metadb.FileName), 2*int64(os.Getpagesize())+100))
	if _, err := openRaftLog(dir, newRaftLogger(quiet())); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Fatalf("got %v, want ErrCorrupt", err)
	}
}

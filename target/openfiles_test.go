package target

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// The limit applies to the whole process, so this test must not be parallel.
func TestManyShardFilesWithFewDescriptors(t *testing.T) {
	const files = 5000
	if _, err := os.Stat("/dev/shm"); err == nil {
		t.Setenv("TMPDIR", "/dev/shm") // each file costs several syncs
	}
	var old syscall.Rlimit
	noErr(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old))
	noErr(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 512, Max: old.Max}))
	t.Cleanup(func() { noErr(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old)) })
	s := newSiteWith(t, 1, func(o *Options) { o.LogFileSize = 1024 })
	h, src := s.nodes[0], newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.write(20)
	src.snap()
	src.shipped()
	_ = stop()

	g, _ := h.node.Catalog().Group(src.group)
	h.stop()
	log, err := segment.Open(filepath.Join(h.dir, "shards"), segment.Options{FS: vfs.OS, FileSize: 1024})
	noErr(t, err)
	var ids []segment.ID
	for i := range uint64(files) {
		ids = append(ids, segment.ID{Group: g.ID, UUID: g.UUID, Epoch: 1, Ordinal: 1<<20 + i})
		noErr(t, log.Put(t.Context(), &segment.Shard{ID: ids[i], K: 1, Size: 1, Data: []byte{1}}))
	}
	noErr(t, log.Close())
	h.start()
	log = h.store.log
	if n := log.Stats().Files; n < files {
		t.Fatalf("the node has only %d shard files", n)
	}
	for _, id := range ids {
		noErr(t, log.Check(id))
	}
	stop = src.run()
	defer func() { _ = stop() }()
	src.write(20)
	src.snap()
	src.shipped()

	const dead = 600 // more than there are descriptors
	before := log.Stats().Files
	noErr(t, log.Discard(ids[:dead]...))
	noErr(t, h.store.garbage.Collect(t.Context()))
	if n := log.Stats().Files; n > before-dead {
		t.Errorf("%d of %d files remain", n, before)
	}
	log.CheckFiles()
	noErr(t, log.Err())
	src.checkAll(1)
}

// lowMemory is a file system whose reads fail while short is set.
type lowMemory struct {
	vfs.FS
	short, refused atomic.Bool
}

type lowMemoryFile struct {
	vfs.File
	fs *lowMemory
}

func (m *lowMemory) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(name, flag, perm)
	return lowMemoryFile{f, m}, err
}

func (f lowMemoryFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.short.Load() {
		f.fs.refused.Store(true)
		return 0, syscall.ENOMEM
	}
	return f.File.ReadAt(p, off)
}

func TestLackOfMemoryIsNotDamage(t *testing.T) {
	fs := &lowMemory{FS: vfs.OS}
	s := newSiteWith(t, 1, func(o *Options) { o.FS, o.ScrubBytes, o.ScrubEvery, o.LogFileSize = fs, 1<<30, time.Hour, 64<<20 })
	h, src := s.nodes[0], newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	before := s.scrubbed(h).Shards

	fs.short.Store(true)
	noErr(t, h.store.ScrubNow())
	s.eventually("a failed read", fs.refused.Load)
	g, _ := h.node.Catalog().Group(src.group)
	survey := h.store.shards.Survey(&g, h.node.Alive)
	if survey.Extend(t.Context(), g.Committed, time.Time{}); survey.AnyMissing() {
		t.Error("segments count as missing, so a failover would choose an older point")
	}
	fs.short.Store(false)
	if after := s.scrubbed(h).Shards; after != before {
		t.Errorf("%d of %d shards remain", after, before)
	}
}

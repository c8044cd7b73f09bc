package export

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// storeRotten stores random data at an offset, and then changes a bit of it in the node's shards.
func (s *oneNode) storeRotten(in *Instance, off uint64) (data []byte) {
	data = make([]byte, overlayBlock)
	_, _ = rand.Read(data)
	v, _ := in.disks.Volume("d")
	s.check(v.Write(bytes.Clone(data), off, true))
	s.until("the commit", func() bool { return s.group().Committed == in.Head() })
	files, err := filepath.Glob(filepath.Join(filepath.Dir(s.options.Dir), "store", "shards", "*.shards"))
	s.check(err)
	for _, name := range files {
		content, err := os.ReadFile(name)
		s.check(err)
		if at := bytes.Index(content, data[2048:2080]); at >= 0 {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			s.check(err)
			_, err = f.WriteAt([]byte{content[at] ^ 1}, int64(at))
			s.check(err)
			s.check(f.Close())
			return data
		}
	}
	s.Fatal("no shard has the data")
	return nil
}

func TestLostBlocksAreNotReleased(t *testing.T) {
	const size = 4 * regionBlocks * overlayBlock
	r := newReleaseRig(t, size)
	r.write(0, size)
	r.o.chooseIdle(0, 1<<40)
	r.rebase()
	freed, err := r.o.release(func(p []byte, off uint64) error {
		if off == 0 {
			return redoubt.ErrCorrupt
		}
		return r.base.ReadAt(p, off)
	}, 1, func() bool { return false })
	if r.must(err); freed != size/4*3 || !r.o.hasWritten(0, 1) {
		t.Errorf("%d of %d bytes were freed", freed, size)
	}
}

func TestOnlyCopyIsNotEvicted(t *testing.T) {
	const size = 1 << 20
	r := newFullRig(t, size)
	r.settle()
	r.h.readable = func() bool { return true } // Nobody has noticed.
	r.base.gone.Store(true)
	if freed, err := r.h.evict(room{reserve: leastReserve}); freed || err == nil || r.o.bytesAt(copied) != size {
		t.Errorf("%d of %d bytes are left: %v", r.o.bytesAt(copied), size, err)
	}
}

package target

import (
	"bytes"
	"crypto/sha256"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/rescue"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Every point is read from the folders of two of three nodes, and from one alone what
// its shards have; the folders stay as they are.
func TestRescue(t *testing.T) {
	s := newSite(t, 3)
	src := newSource(t, s, seeded.Rand(t))
	src.run()
	src.copyAll()
	for range 12 {
		src.write(20)
		src.snap()
		src.shipped()
	}
	s.whole(src.group)
	for _, h := range s.nodes {
		h.stop()
	}
	before := folderHash(t, s.nodes[0].dir)
	var newest *cluster.Copy
	var folders []rescue.Folder
	for _, h := range s.nodes[:2] {
		c, err := cluster.ReadCatalog(filepath.Join(h.dir, "raft"))
		noErr(t, err)
		if newest == nil || c.Catalog.Index() > newest.Catalog.Index() {
			newest = c
		}
		folders = append(folders, rescue.Folder{ID: h.id, Dir: h.dir})
	}
	for n := 2; n > 0; n-- {
		r, err := rescue.Open(rescue.Options{Catalog: newest.Catalog, Folders: folders[:n], Scratch: filepath.Join(t.TempDir(), "scratch"), Logger: logger(t)})
		noErr(t, err)
		lost := uint64(0)
		for lsn, want := range src.snaps {
			at, _, err := r.Resolve(t.Context(), src.group, timeline.PointSpec{LSN: lsn})
			noErr(t, err)
			lost += src.checkRescued(r, at, want)
		}
		if (lost > 0) != (n == 1) {
			t.Errorf("%d folders: %d bytes are missing", n, lost)
		}
		noErr(t, r.Close())
	}
	if folderHash(t, s.nodes[0].dir) != before {
		t.Error("a folder was written to")
	}
}

// checkRescued compares what there is of a point, and returns how much is not.
func (s *source) checkRescued(r *rescue.Site, at redoubt.Position, want [][]byte) (lost uint64) {
	s.t.Helper()
	p, err := r.Open(s.t.Context(), s.group, at)
	noErr(s.t, err)
	defer func() { noErr(s.t, p.Close()) }()
	for i, d := range s.disks {
		got, model := make([]byte, d.Size), bytes.Clone(want[i])
		noErr(s.t, p.Disk(s.t.Context(), d.ID, func(off uint64, b []byte) error {
			copy(got[off:], b)
			return nil
		}, func(e redoubt.Extent, _ error) error {
			lost += e.Len
			clear(model[e.Off:e.End()])
			return nil
		}))
		if !bytes.Equal(got, model) {
			s.t.Errorf("disk %s at %s differs", d.Name, at)
		}
	}
	return lost
}

// folderHash is a hash of all that a folder holds.
func folderHash(t *testing.T, dir string) (sum [32]byte) {
	t.Helper()
	h := sha256.New()
	noErr(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		h.Write([]byte(path))
		h.Write(b)
		return err
	}))
	h.Sum(sum[:0])
	return sum
}

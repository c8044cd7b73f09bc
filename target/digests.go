package target

import (
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/digest"
	"github.com/redoubt-dr/redoubt/target/view"
)

// digestSweep is how often the stored sums of deleted groups are removed.
const digestSweep = 10 * time.Minute

// digestDir has a folder of stored sums for each group that this node has hashed.
func (s *Store) digestDir() string { return filepath.Join(s.o.Dir, "digests") }

// Digests returns the sums that this node has stored for the point that v shows.
func (s *Store) Digests(id redoubt.GroupID, v *view.View) compare.Digests {
	return digest.Memo{Dir: filepath.Join(s.digestDir(), string(id)), Fingerprint: func(d redoubt.DiskID, e redoubt.Extent) (digest.Tag, error) {
		sum, err := v.Fingerprint(d, e)
		return digest.Tag(sum[:len(digest.Tag{})]), err
	}}
}

// sweepDigests removes the stored sums of groups without recovery points, until the store closes.
func (s *Store) sweepDigests() {
	tick := time.NewTicker(digestSweep)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		if s.node.Barrier(s.ctx) == nil {
			s.removeUnusedDigests()
		}
	}
}

func (s *Store) removeUnusedDigests() {
	folders, _ := os.ReadDir(s.digestDir()) // they are a cache: what is left is tried again
	for _, f := range folders {
		id := redoubt.GroupID(f.Name())
		if g, ok := s.catalog.Group(id); !ok || g.State == catalog.StateUnprotected && s.catalog.Redundancy(id).Segments == 0 {
			_ = os.RemoveAll(filepath.Join(s.digestDir(), f.Name()))
		}
	}
}

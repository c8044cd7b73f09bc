package target

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/target/view"
)

// digestCleanup is how often the stored sums of deleted groups are removed.
const digestCleanup = 10 * time.Minute

// Digests returns the sums that this node has stored for the point that v shows.
func (c *comparer) Digests(id redoubt.GroupID, v *view.View) compare.Digests {
	return c.memo(id, v, func(redoubt.DiskID, redoubt.Extent) error { return nil })
}

// memo is Digests, but neither uses nor stores sums for a range for which check fails.
func (c *comparer) memo(id redoubt.GroupID, v *view.View, check func(redoubt.DiskID, redoubt.Extent) error) digest.Memo {
	return digest.Memo{
		Dir: filepath.Join(c.digestDir, string(id)), Cipher: c.digestCipher(id),
		Fingerprint: func(d redoubt.DiskID, e redoubt.Extent) (digest.Tag, error) {
			sum, err := v.Fingerprint(d, e)
			return digest.Tag(sum[:len(digest.Tag{})]), cmp.Or(err, check(d, e))
		},
		BlockFingerprints: func(d redoubt.DiskID, e redoubt.Extent) ([]uint64, error) {
			sums, err := v.ShortFingerprints(d, e, compare.LeafSize)
			return sums, cmp.Or(err, check(d, e))
		},
	}
}

// digestCipher returns nil if the group is not encrypted. It uses the group's current key, so the
// chunks are hashed again after a rotation.
func (c *comparer) digestCipher(id redoubt.GroupID) *cryptfs.Cipher {
	if c.keys == nil {
		return nil
	}
	g, ok := c.catalog.Group(id)
	keyID, key, err := c.keys.CurrentKey(g.UUID)
	switch {
	case err != nil || !ok:
		key = secret.NewKey() // the sums are a cache, and must not be stored unencrypted
	case keyID == 0:
		return nil
	}
	return cryptfs.NewCipher(key.Derive("chunk digests"))
}

// removeUnusedDigests removes the stored sums of groups without recovery points, and others if space is short.
func (c *comparer) removeUnusedDigests(ctx context.Context) {
	if c.node.Barrier(ctx) != nil {
		return
	}
	folders, _ := os.ReadDir(c.digestDir) // they are a cache: what is left is tried again
	for _, f := range folders {
		id := redoubt.GroupID(f.Name())
		if g, ok := c.catalog.Group(id); !ok || g.State == catalog.StateUnprotected && c.catalog.Redundancy(id).Segments == 0 {
			_ = os.RemoveAll(filepath.Join(c.digestDir, f.Name()))
		}
		digest.Shrink(filepath.Join(c.digestDir, f.Name()))
	}
}

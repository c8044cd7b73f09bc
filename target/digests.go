package target

import (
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

// digestSweep is how often the stored sums of deleted groups are removed.
const digestSweep = 10 * time.Minute

// Digests returns the sums that this node has stored for the point that v shows.
func (c *comparer) Digests(id redoubt.GroupID, v *view.View) compare.Digests {
	return digest.Memo{
		Dir: filepath.Join(c.digestDir, string(id)), Cipher: c.digestCipher(id),
		Fingerprint: func(d redoubt.DiskID, e redoubt.Extent) (digest.Tag, error) {
			sum, err := v.Fingerprint(d, e)
			return digest.Tag(sum[:len(digest.Tag{})]), err
		},
		BlockFingerprints: func(d redoubt.DiskID, e redoubt.Extent) ([]uint64, error) {
			return v.ShortFingerprints(d, e, compare.LeafSize)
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

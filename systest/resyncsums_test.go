package systest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

func TestResyncUsesOnlyCurrentChecksums(t *testing.T) {
	b := newLargeBed(t, site.Options{})
	b.settled()
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName))
	b.resyncTwoBlocks()
	b.sameAtBothSites()
}

// resyncTwoBlocks checks that a resynchronisation finds exactly two differences. The host has lost its last
// write, so the first chunk is again as the site's stored checksum describes it. Another has one flipped bit.
func (b *bed) resyncTwoBlocks() {
	b.Helper()
	path := filepath.Join(b.dir, b.disks[0].Name)
	image, err := os.ReadFile(path)
	b.must(err)
	c, err := oracle.Dial(b.ctx, b.socket(), b.disks[0].Name)
	b.must(err)
	block := image[:4096:4096]
	b.must(c.Write(append([]byte{^block[0]}, block[1:]...), 0, true))
	b.must(c.Close())
	b.committed(redoubt.LSN(b.sourceGroup().GetHead().GetLsn()))
	b.site.Source.Kill()
	b.loseJournal()
	image[1<<20+b.rng.IntN(len(image)-1<<20)] ^= 1 << b.rng.IntN(8)
	b.must(os.WriteFile(path, image, 0o600))
	b.must(b.site.Source.Start())
	b.resyncRequired()
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "resync", groupName, "--wait"))
	b.resynced()
	if n := b.sourceGroup().GetCopy().GetDifferingBytes(); n != 2*4096 {
		b.Errorf("%d bytes were found to differ, want two blocks", n)
	}
}

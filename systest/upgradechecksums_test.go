package systest

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/prometheus/procfs"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// The new version uses the checksums of chunks and of blocks that the last release has stored, on the node
// and on the host. The site has one node, because a new owner of the group would have to compute its own.
func TestUpgradeKeepsStoredChecksums(t *testing.T) {
	// The disks must be much larger than what a node reads even with all checksums.
	const diskMiB = 96
	const allData = diskMiB << 20 * 2 / 3 // The middle third of each disk is a hole.
	bin := installRelease(t, lastRelease(t))
	u := &upgrade{layBed(t, site.Options{BinDir: bin, Targets: 1}, oracle.DefaultMix(), twoDisks(diskMiB)...), bin}
	host, node := u.site.Source, u.site.Targets[0]
	u.rewrite(node.Config(), "target:\n", "target:\n  scrub: {rate: 0}\n") // Its reads would be counted too.
	u.start()
	u.serve(u.copied())

	// A full verification stores the checksums, and shows how much a daemon reads without them.
	before := u.bytesReadBy(node)
	full := u.verifyEqual()
	if read := u.bytesReadBy(node) - before; read < allData/2 {
		t.Fatalf("a full verification has read only %d bytes on the node, so another one would go unnoticed", read)
	}
	for _, dir := range []string{filepath.Join(node.Dir, "data", "target", "digests", groupName), filepath.Join(u.groupDir(), "digests")} {
		for _, pattern := range []string{"*.sums*", "*.leaves*"} {
			if files, err := filepath.Glob(filepath.Join(dir, pattern)); len(files) != len(u.disks) {
				t.Fatalf("the release has stored %q in %s, want one %s for each disk: %v", files, dir, pattern, err)
			}
		}
	}
	nodeReadsLittle := func(during string, f func()) {
		t.Helper()
		before := u.bytesReadBy(node)
		f()
		read := u.bytesReadBy(node) - before
		t.Logf("during %s, the node has read %d KiB; the disks have %d KiB of data", during, read>>10, allData>>10)
		if read > allData/4 {
			t.Fatal("the node has not used its stored checksums")
		}
	}

	u.install("redoubtd")
	for _, n := range []*site.Node{node, host} {
		written := u.writeScatteredBlocks()
		u.reload(n)
		nodeReadsLittle("the verification after the upgrade of "+n.Name, func() {
			u.wait(host, "the link", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
				if !g.GetLink().GetConnected() {
					return errors.New("it is not connected")
				}
				return nil
			})
			quick := u.verifyEqual("--changed")
			hasReadAllAgain := !quick.FullFinished.AsTime().Equal(full.FullFinished.AsTime())
			if quick.GetLast().GetReadBytes() > written || hasReadAllAgain {
				t.Fatalf("after the upgrade of %s, the host has read more than the %d bytes that were written: %v", n.Name, written, quick)
			}
		})
	}
	u.install("redoubt")
	nodeReadsLittle("the resynchronisation", u.resyncTwoBlocks)
	u.sameAtBothSites()
}

// verifyEqual runs a verification, which must find no difference.
func (b *bed) verifyEqual(flags ...string) *adminv1.VerifyStatus {
	b.Helper()
	status := &adminv1.VerifyStatus{}
	b.must(b.site.Call(b.ctx, b.site.Source, status, append([]string{"verify", groupName}, flags...)...))
	return status
}

// writeScatteredBlocks overwrites one block in each chunk that follows the first, up to the first disk's hole.
// It waits until the secondary site has them, and returns the number of bytes.
func (b *bed) writeScatteredBlocks() (written uint64) {
	b.Helper()
	d, block := b.disks[0], make([]byte, compare.LeafSize)
	c := b.clients()[d.ID]
	for off := uint64(compare.ChunkSize); off < d.Size/3; off += compare.ChunkSize {
		for i := range block {
			block[i] = byte(b.rng.Uint32())
		}
		b.must(c.Write(block, off, false))
		written += compare.LeafSize
	}
	b.safe()
	return written
}

// bytesReadBy returns how much a daemon has read from files and sockets, whether or not it was cached.
func (b *bed) bytesReadBy(n *site.Node) uint64 {
	b.Helper()
	process, err := procfs.NewProc(n.Pid())
	b.must(err)
	counts, err := process.IO()
	b.must(err)
	return counts.RChar
}

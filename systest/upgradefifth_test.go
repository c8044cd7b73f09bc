package systest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// These tests cover what version 0.5.0 was the first to store. The tests of a server's reboot and of
// the connection to vCenter are in cmd/redoubt and internal/server/reboot. They build that version,
// because a stored site (see stored_test.go) would be too large, or lack the file system or the VM.

// bytesInHoles returns how many bytes of a range of a file the file system reports as holes.
func bytesInHoles(f *os.File, from, to int64) (n int64) {
	for from < to {
		data, err := f.Seek(from, unix.SEEK_DATA)
		if err != nil || data >= to {
			return n + to - from
		}
		n += data - from
		if from, err = f.Seek(data, unix.SEEK_HOLE); err != nil {
			break
		}
	}
	return n
}

func shardLogOf(n *site.Node) string { return filepath.Join(n.Dir, "data", "target", "shards") }

// sparseFilesWithPacks returns the shard files of a node that hold a pack and have punched holes, each
// with the offset at which its records end.
func (u *upgrade) sparseFilesWithPacks(n *site.Node, packEpoch redoubt.Epoch) map[string]int64 {
	files := map[string]int64{}
	dump, err := u.site.Run(u.ctx, "debug", "segment", "dump", shardLogOf(n))
	if err != nil {
		u.Log(err) // The node may have deleted a file meanwhile.
		return nil
	}
	for _, listing := range strings.Split("\n"+dump, "\nfile ")[1:] {
		f, err := os.Open(strings.Fields(listing)[0])
		if err != nil {
			continue
		}
		var recordsEnd [8]byte // It is 0 until the file gets holes.
		_, err = f.ReadAt(recordsEnd[:], 32)
		end := int64(binary.LittleEndian.Uint64(recordsEnd[:]))
		if err == nil && bytesInHoles(f, 0, end) >= 1<<20 && strings.Contains(listing, fmt.Sprint(packEpoch)) {
			files[f.Name()] = end
		}
		u.must(f.Close())
	}
	return files
}

// The released version compacts a history, and punches holes where the replaced shards were.
func TestOldReleaseKeepsPacksBetweenHoles(t *testing.T) {
	const size, perRound = 24 << 20, 6 << 20
	bin := installRelease(t, "0.5.0")
	u := &upgrade{layBed(t, site.Options{BinDir: bin}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: size}), bin}
	for _, n := range u.site.Targets {
		n.Env = append(n.Env, "REDOUBT_DEMO_STATE="+t.TempDir()) // for shard files of 16 MiB instead of 256
	}
	u.start()
	u.serve(u.copied())
	nodes, first := &lockBed{bed: u.bed}, u.site.Targets[0]
	u.must(u.site.Call(u.ctx, first, nil, "retention", "set", groupName, "every=1s,2s=1h"))

	var pinned []redoubt.Position
	random, piece := rand.NewChaCha8(seedKey(u.seed)), make([]byte, 64<<10)
	writeAndCompact := func() {
		c := u.clients()[1]
		for range perRound / len(piece) {
			_, _ = random.Read(piece)
			u.must(c.Write(piece, uint64(u.rng.IntN(size/len(piece))*len(piece)), false))
		}
		p := u.safe()
		u.must(u.site.Call(u.ctx, first, nil, "retention", "pin", groupName, fmt.Sprint("round", len(pinned)), p.String()))
		pinned = append(pinned, p)
		u.compactUpTo(p)
	}
	g, _ := nodes.catalog().Group(groupName)
	sparseFiles := func(n *site.Node) int { return len(u.sparseFilesWithPacks(n, g.PackEpoch())) }
	// A node frees space in the background, and may yet copy and delete one of the files.
	for slices.ContainsFunc(u.site.Targets, func(n *site.Node) bool { return sparseFiles(n) < 3 }) {
		if len(pinned) == 20 {
			t.Fatal("a node still has too few shard files with both packs and holes")
		}
		writeAndCompact()
	}

	for _, n := range u.site.Nodes() {
		u.must(n.Stop(patience))
	}
	u.install("redoubt")
	for _, n := range u.site.Targets {
		if sparseFiles(n) == 0 {
			t.Fatalf("%s no longer has a shard file with both packs and holes", n.Name)
		}
	}
	// The last node's files lack their footers, as after a crash while more holes were being punched.
	// Only the header then tells the holes from damage.
	last := u.site.Targets[2]
	for path, end := range u.sparseFilesWithPacks(last, g.PackEpoch()) {
		u.must(os.Truncate(path, end))
	}
	_, err := u.site.Run(u.ctx, "debug", "segment", "verify", shardLogOf(last))
	u.must(err)
	u.restartUpgraded()
	u.resumeWrites()
	for i, p := range pinned {
		u.judgePoint(u.site.Targets[i%3], p)
	}

	writeAndCompact() // The new version continues with the released one's packs and files.
	for i, p := range pinned {
		u.judgePoint(u.site.Targets[(i+1)%3], p)
	}
	for _, n := range u.site.Targets {
		u.must(n.Stop(patience))
		_, err := u.site.Run(u.ctx, "debug", "segment", "verify", shardLogOf(n))
		u.must(err)
	}
	verdict(t, "%d points were compared", len(pinned))
}

// Under the released version, the serving node releases the first half of the disk, and skips sequential
// writes to the second. Only the history then has those blocks.
func TestOldReleaseKeepsReleasedAndSkippedBlocks(t *testing.T) {
	const half, piece = 32 << 20, 128 << 10
	bin := installRelease(t, "0.5.0")
	b := newModelBedOf(t, bin, 2*half>>20, 9<<10) // A smaller file system gets a journal that is too small for skips.
	u, serving := &upgrade{b.bed, bin}, b.prod
	b.awaitStandby()

	logs, err := filepath.Glob(filepath.Join(serving.Dir, "data", "exports", groupName, "*", "disk-*.alloc"))
	if err != nil || len(logs) != 1 {
		t.Fatalf("the allocation logs are %q: %v", logs, err)
	}
	data, err := os.Open(strings.TrimSuffix(logs[0], ".alloc") + ".data")
	b.must(err)
	defer data.Close()
	log := func() []byte {
		content, err := os.ReadFile(logs[0])
		b.must(err)
		return content
	}
	awaitNone := func(bytes func(*adminv1.GroupFigures) uint64) {
		b.wait(serving, "the end of the backlog", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if f := g.GetFigures(); f == nil || bytes(f) > 0 {
				return fmt.Errorf("%v", f)
			}
			return nil
		})
	}
	write := func(from, to, step int) {
		c := b.connect(serving)
		for off := from; off < to; off += step {
			_, _ = b.random.Read(b.want[off:][:piece])
			b.must(c.WriteAt(b.want[off:][:piece], uint64(off)))
		}
		b.must(errors.Join(c.Sync(), c.Close()))
		awaitNone((*adminv1.GroupFigures).GetUnappliedBytes)
	}

	write(0, half, 2*piece) // Writes with gaps between them are never skipped.
	write(piece, half, 2*piece)
	var space unix.Statfs_t
	filler := filepath.Join(serving.Dir, "data", "exports", "filler")
	b.must(unix.Statfs(filepath.Dir(filler), &space))
	free := int64(space.Bavail) * 4096
	tool(b.bed, "fallocate", "--length", fmt.Sprint(free-600<<20), filler)
	isReleased := func() bool {
		header := log()
		hasBase := binary.LittleEndian.Uint32(header[8:]) == 2 && binary.LittleEndian.Uint64(header[24:]) > 0
		return hasBase && bytesInHoles(data, 0, half) > half/2
	}
	b.until(isReleased)
	b.must(os.Truncate(filler, free-2<<30)) // That is enough room to keep blocks, but not to copy any back.

	write(half, 2*half, half/8) // The log lists these as written, and the skips must override that.
	b.until(func() bool {       // A busy machine may write too slowly for a backlog.
		write(half, 2*half, piece)
		return bytesInHoles(data, half, 2*half) > half/2
	})
	awaitNone((*adminv1.GroupFigures).GetUnsyncedBytes) // Otherwise the journal would replay the writes.
	if skips := bytes.Contains(log(), []byte("RDOS")); !skips || !isReleased() {
		t.Fatalf("the log has skipped blocks: %t; the first half is released: %t", skips, isReleased())
	}

	u.restartUpgraded()
	b.awaitStandby() // It also fails if another node has taken over.
	c := b.connect(serving)
	b.holds(c, b.want, "after the upgrade")
	b.rewrite(c, half-1<<20, half+1<<20) // with parts of released and skipped blocks
	b.holds(c, b.want, "after new writes")
	b.must(c.Close())
	b.must(b.site.Call(b.ctx, serving, nil, "failback", groupName, "--all-steps"))
	b.hostHolds()
}

// A copy keeps the addresses that the released version gave it, and the stored rules apply at its next start.
func TestOldReleaseKeepsAddressRules(t *testing.T) {
	const siteRule, assigned, changed = "subnet.10.0.0.0/24=10.1.0.0/24", "address.10.0.0.5=10.1.0.7", "address.10.0.0.5=10.1.0.9"
	bin := installRelease(t, "0.5.0")
	h := homeBed{hypervisorBed: newHypervisorBedOf(t, bin, virt.NewHost(t), virt.NewHost(t))}
	b, u, t1 := runnerBed{h.hypervisorBed}, &upgrade{h.bed, bin}, h.site.Targets[0]
	for _, name := range []string{"vm1", "vm2"} {
		b.home.Define(virt.Domain{Name: name, Disks: []virt.Disk{b.home.NewDisk(name, "raw", 16<<20)}})
		b.on(b.home, "vm", "protect", name)
	}
	b.on(b.away, "vm", "map", "ready=running", siteRule)
	b.on(b.away, "vm", "map", "--group", "vm1", assigned)
	b.on(b.away, "failover", "unplanned", "vm1")
	b.on(b.away, "vm", "map", "--group", "vm1", changed)
	checkCopy := func() {
		t.Helper()
		b.placed(t1.Name, "ready", "")
		b.hasRule("vm1", assigned+" "+siteRule)
		b.prints("vm map", "the rules have changed since the copy was started")
		h.refuses(b.away, "in use by the copy of vm1", "vm", "map", "--group", "vm2", "address.10.0.0.6=10.1.0.7")
	}
	checkCopy()

	u.restartUpgraded()
	checkCopy()
	startedAgain(b.away, func() { b.away.KillQEMU("vm1") })
	checkCopy()

	b.away.Virsh("destroy", "vm1")
	b.placed(t1.Name, "off", "")
	b.on(b.away, "vm", "start", "vm1")
	b.hasRule("vm1", changed+" "+siteRule)
}

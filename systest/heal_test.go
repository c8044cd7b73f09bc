package systest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	healDisk  = 16 << 20
	healBlock = 4096
)

// healBed has one disk, whose content the test keeps in memory.
type healBed struct {
	*bed
	first *site.Node
	want  []byte
}

func newHealBed(t *testing.T, o site.Options) *healBed {
	b := newBedWith(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: healDisk})
	return &healBed{bed: b, first: b.site.Targets[0], want: make([]byte, healDisk)}
}

// newRoomyHealBed has a file system to itself. A node keeps no copy of the production disks while
// less than a tenth of its file system is free, and other tests fill the shared one.
func newRoomyHealBed(t *testing.T) *healBed {
	dir, err := os.MkdirTemp("", "fs")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(dir) })
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16g"); err != nil {
		t.Skipf("cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	t.Setenv("TMPDIR", dir)
	return newHealBed(t, site.Options{})
}

func onOneAndThreeNodes(t *testing.T, test func(*healBed)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) { test(newHealBed(t, site.Options{Targets: nodes})) })
	}
}

func (b *healBed) group(n *site.Node) *adminv1.Group {
	return b.wait(n, "the status", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
}

// fill overwrites the disk that n serves with random data. It returns the stored points before and after that.
func (b *healBed) fill(n *site.Node) (before, after redoubt.Position) {
	before = at(b.group(b.first).GetCommitted())
	_, _ = rand.NewChaCha8(seedKey(b.rng.Uint64())).Read(b.want)
	x := disk(b.T, b.group(n).Disks, "a")
	for off := uint64(0); off < healDisk; off += 4 << 20 {
		b.put(x, b.want[off:][:4<<20], off)
	}
	after = redoubt.Position{Epoch: before.Epoch, LSN: before.LSN + healDisk/redoubt.MaxWriteData}
	b.wait(b.first, "the writes", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if at(g.GetCommitted()) != after || g.GetRedundancy().GetDegradedSegments() > 0 {
			return fmt.Errorf("at %v, want %s: %v", g.GetCommitted(), after, g.GetRedundancy())
		}
		return nil
	})
	return before, after
}

var dumpedShard = regexp.MustCompile(`^\s*shard\s+off=(\d+)\s+\S+/(\d+)/(\d+)\.\d+#.* shard=(\d+)`)

// rot overwrites a sector in the middle of each node's shard of the newest large segment.
func (b *healBed) rot(nodes ...*site.Node) {
	for _, n := range nodes {
		dump, err := b.site.Run(b.ctx, "debug", "segment", "dump", filepath.Join(n.Dir, "data", "target", "shards"))
		b.must(err)
		var file, chosen string
		var newest, middle int64
		for line := range strings.Lines(dump) {
			if words := strings.Fields(line); len(words) > 1 && words[0] == "file" {
				file = words[1]
			} else if m := dumpedShard.FindStringSubmatch(line); m != nil {
				number := func(i int) int64 { n, _ := strconv.ParseInt(m[i], 10, 64); return n }
				if age := number(2)<<32 + number(3); number(4) >= 100<<10 && age >= newest { // A repeated segment replaces the earlier one.
					chosen, newest, middle = file, age, number(1)+number(4)/2
				}
			}
		}
		b.spoilSector(chosen, middle)
	}
}

func (b *healBed) spoilSector(file string, off int64) {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	b.must(err)
	_, err = f.WriteAt(bytes.Repeat([]byte("rot!"), 128), off)
	b.must(err)
	b.must(f.Close())
}

// loseData damages one stripe on all nodes while they are stopped, and has the scrub find that.
func (b *healBed) loseData() {
	for _, n := range b.site.Targets {
		b.must(n.Stop(patience))
	}
	b.rot(b.site.Targets...)
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	for _, n := range b.site.Targets {
		b.eventually("the scrub to start", func() bool { return b.site.Call(b.ctx, n, nil, "node", "scrub", n.Name, "--now") == nil })
	}
}

// unreadable returns the offsets of the blocks that a point cannot read, and checks all others.
func (b *healBed) unreadable(p redoubt.Position) (offsets []int64) {
	b.Helper()
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, b.first, r, "failover", "test", groupName, "--at", p.String(), "--allow-unreadable"))
	offsets = b.unreadableOf(disk(b.T, r.Export.Disks, "a"))
	b.must(b.site.Call(b.ctx, b.first, nil, "failover", "cleanup", groupName, r.Export.Id))
	return offsets
}

func (b *healBed) unreadableOf(x *adminv1.Disk) (offsets []int64) {
	b.Helper()
	c, err := oracle.Dial(b.ctx, x.Socket, x.Export)
	b.must(err)
	defer c.Close()
	got := make([]byte, healBlock)
	for off := int64(0); off < healDisk; off += healBlock {
		if _, err := c.ReadAt(got, off); err != nil {
			offsets = append(offsets, off)
		} else if !bytes.Equal(got, b.want[off:][:healBlock]) {
			b.Fatalf("the block at %d is wrong", off)
		}
	}
	return offsets
}

// awaitWhole waits until only old points have a loss, and checks the newest one.
func (b *healBed) awaitWhole() redoubt.Position {
	b.Helper()
	b.healthSays(b.first, "redundancy", "the newest point is intact")
	newest := at(b.group(b.first).GetCommitted())
	if bad := b.unreadable(newest); len(bad) > 0 {
		b.Fatalf("%d blocks of the newest point are unreadable", len(bad))
	}
	return newest
}

// sentOnlyTheLoss checks how many bytes were sent, and that the damaged point still lacks them.
func (b *healBed) sentOnlyTheLoss(damaged redoubt.Position, sent uint64) {
	b.Helper()
	lost := uint64(len(b.unreadable(damaged))) * healBlock
	b.Logf("%d of %d bytes were lost, and %d were sent", lost, healDisk, sent)
	if lost == 0 || lost > healDisk/2 || sent < lost || sent > lost+lost/100+healBlock {
		b.Errorf("%d bytes were lost, but %d were sent", lost, sent)
	}
}

func TestHostHealsTheHistory(t *testing.T) {
	onOneAndThreeNodes(t, func(b *healBed) {
		_, damaged := b.fill(b.site.Source)
		before := b.shipped()
		b.loseData()
		if newest := b.awaitWhole(); newest.Epoch != damaged.Epoch {
			b.Errorf("healing began epoch %d", newest.Epoch)
		}
		b.sentOnlyTheLoss(damaged, b.shipped()-before)
		b.must(b.site.Call(b.ctx, b.first, nil, "retention", "accept-loss", groupName))
		b.must(b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName))
		b.healthIs(b.site.Source, "Normal", "")
	})
}

// The host's image has rotted in the lost range too. No timestamp shows that.
func TestDamagedHostDoesNotHealSilently(t *testing.T) {
	b := newHealBed(t, site.Options{Targets: 1})
	_, damaged := b.fill(b.site.Source)
	b.must(b.site.Source.Stop(patience))
	b.loseData()
	b.healthSays(b.first, "healing", "has been asked to send")
	rotten, image := b.unreadable(damaged)[0], filepath.Join(b.dir, "a")
	info, err := os.Stat(image)
	b.must(err)
	b.spoilSector(image, rotten)
	b.must(os.Chtimes(image, info.ModTime(), info.ModTime()))
	b.must(b.site.Source.Start())
	for _, n := range []*site.Node{b.first, b.site.Source} {
		b.healthSays(n, "healing", "does not match the stored checksums")
	}
	if bad := b.unreadable(at(b.group(b.first).GetCommitted())); len(bad) == 0 || bad[0] != rotten {
		t.Fatalf("the newest point has the rotten block")
	}

	b.healthSays(b.first, "healing", "redoubt resync")
	b.must(b.site.Call(b.ctx, b.first, nil, "resync", groupName, "--wait"))
	copy(b.want[rotten:], bytes.Repeat([]byte("rot!"), 128))
	b.awaitWhole()
	b.healthIs(b.first, "Warning", "possible-damage")
}

func (b *healBed) failOver() {
	b.must(b.site.Call(b.ctx, b.first, nil, "failover", "planned", groupName))
	b.must(b.site.Call(b.ctx, b.first, nil, "failover", "commit", groupName))
	b.wait(b.first, "reverse replication", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !g.GetReverse().GetConnected() || g.Job != nil {
			return fmt.Errorf("%v", g)
		}
		return nil
	})
}

func TestProductionHealsTheHistory(t *testing.T) {
	onOneAndThreeNodes(t, func(b *healBed) {
		b.failOver()
		_, damaged := b.fill(b.first)
		written := func() (n uint64) { // by the group's writer, since its node has started
			for _, d := range b.group(b.first).Disks {
				n += d.GetFigures().GetWriteBytes()
			}
			return n
		}
		b.loseData()
		b.awaitWhole()
		b.sentOnlyTheLoss(damaged, written())
		b.must(b.site.Call(b.ctx, b.first, nil, "failback", groupName))
		if bad := b.unreadableOf(b.source("a")); len(bad) > 0 {
			b.Errorf("the host cannot read %d blocks", len(bad))
		}
		b.eventually("the former production's files to go", func() bool {
			left, err := filepath.Glob(filepath.Join(b.first.Dir, "data", "exports", groupName, "epoch-*"))
			return err == nil && len(left) == 0
		})
	})
}

// One node is down, and a shard on another has rotted unnoticed. The new node copies nothing, so the
// old node's files are the only good copy for as long as the test runs.
func TestMoveKeepsTheOnlyGoodCopy(t *testing.T) {
	for _, faults := range []string{"before", "after"} {
		t.Run(faults, func(t *testing.T) {
			b := newRoomyHealBed(t)
			to, down := b.site.Targets[1], b.site.Targets[2]
			conf, err := os.ReadFile(to.Config())
			b.must(err)
			b.must(os.WriteFile(to.Config(), bytes.Replace(conf, []byte("target:\n"), []byte("target:\n  hydrate: none\n"), 1), 0o600))
			b.must(to.Stop(patience))
			b.must(to.Start())
			move := func() error { return b.site.Call(b.ctx, to, nil, "failover", "move", groupName, "--to", to.Name) }
			kept := func() bool {
				left, err := filepath.Glob(filepath.Join(b.first.Dir, "data", "exports", groupName, "epoch-*"))
				b.must(err)
				return len(left) > 0
			}
			b.failOver()
			b.eventually("the first scrub", func() bool { return b.logged(to, "scrub finished") })
			_, filled := b.fill(b.first)
			// Otherwise the new node would read the writes for the host, and have them in its cache.
			b.eventually("the host to have the writes", func() bool { return at(b.group(b.first).GetReverse().GetCommitted()) == filled })
			if faults == "after" {
				b.must(move())
				b.must(b.first.Stop(patience))
				b.must(b.first.Start())
				b.eventually("the old node to find its files", func() bool { return b.logged(b.first, "an export that is no longer in use") })
			}
			down.Kill()
			b.seenDead(to, down)
			b.rot(to)
			serving := to
			if faults == "before" {
				if err := move(); err != nil { // A read in the background has found the damage first.
					// The reason depends on whether the old node had already counted those writes as safe.
					if !regexp.MustCompile("cannot be read (completely|without node " + b.first.Name + ")").MatchString(err.Error()) {
						t.Fatalf("the move was refused for another reason: %v", err)
					}
					serving = b.first
				}
			}
			if bad := b.unreadableOf(disk(t, b.group(serving).Disks, "a")); len(bad) > 0 {
				t.Fatalf("production cannot read %d blocks", len(bad))
			}
			if serving != to {
				t.Log("the move was refused, and the old node still serves everything")
				return
			}
			if !b.logged(to, "it was read from the copy") {
				t.Error("the history could supply everything")
			}

			b.must(down.Start())
			b.must(b.site.Call(b.ctx, to, nil, "failback", groupName))
			b.eventually("the old node's files to go", func() bool { return !kept() })
		})
	}
}

func TestOldCopyGoesWhenTheNewNodeHasEverything(t *testing.T) {
	b := newRoomyHealBed(t)
	to := b.site.Targets[1]
	b.failOver()
	b.fill(b.first)
	b.must(b.site.Call(b.ctx, to, nil, "failover", "move", groupName, "--to", to.Name))
	b.eventually("the old node's files to go", func() bool {
		left, err := filepath.Glob(filepath.Join(b.first.Dir, "data", "exports", groupName, "epoch-*"))
		return err == nil && len(left) == 0
	})
	if h := b.hydration(to); !h.Complete {
		t.Errorf("they went although the new node has only %v", h)
	}
}

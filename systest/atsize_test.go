package systest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// modelBed is a failed-over group whose disk a is also kept in memory.
type modelBed struct {
	*productionBed
	want   []byte
	random *rand.ChaCha8
}

// newModelBed fails a disk of mib MiB over and commits that. Unless room is 0, the exports of each node
// get a file system of so many MiB.
func newModelBed(t *testing.T, mib, room int) *modelBed { return newModelBedOf(t, binDir, mib, room) }

// newModelBedOf is newModelBed with the programs in the folder bin.
func newModelBedOf(t *testing.T, bin string, mib, room int) *modelBed {
	if room > 0 && os.Geteuid() != 0 {
		t.Skip("mounting a file system needs root")
	}
	b := layBed(t, site.Options{BinDir: bin, SiteFlush: true}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: uint64(mib) << 20})
	if room > 0 {
		b.limitExports(room)
	}
	want, err := os.ReadFile(filepath.Join(b.dir, "a"))
	b.must(err)
	b.start()
	b.serve(b.copied())
	prod := b.site.Targets[0]
	b.failover(prod, b.safe())
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	return &modelBed{&productionBed{abroad: &abroad{bed: b, prod: prod}}, want, rand.NewChaCha8(seedKey(b.seed))}
}

// limitExports gives the exports of each node a file system of so many MiB, before the nodes start.
func (b *bed) limitExports(mib int) {
	for _, n := range b.site.Targets {
		dir, img := filepath.Join(n.Dir, "data", "exports"), filepath.Join(n.Dir, "exports.img")
		b.must(errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(img, nil, 0o600), os.Truncate(img, int64(mib)<<20)))
		tool(b, "mke2fs", "-q", "-F", "-t", "ext4", "-b", "4096", "-m", "0", img)
		tool(b, "mount", "-o", "loop", img, dir)
		b.Cleanup(func() {
			n.Kill()
			b.must(syscall.Unmount(dir, 0))
		})
	}
}

// rewrite changes every byte of a range, in pieces of all sizes and in random order. It reads other
// pieces meanwhile, and flushes at the end.
func (b *modelBed) rewrite(c *nbdclient.Client, from, to int) {
	b.Helper()
	var pieces [][2]int
	for from < to {
		end := min(to, from+512*(1+b.rng.IntN(2048)))
		pieces, from = append(pieces, [2]int{from, end}), end
	}
	got := make([]byte, 64<<10)
	for _, i := range b.rng.Perm(len(pieces)) {
		p := b.want[pieces[i][0]:pieces[i][1]]
		_, _ = b.random.Read(p) // It cannot fail.
		b.must(c.WriteAt(p, uint64(pieces[i][0])))
		off := 512 * b.rng.IntN((len(b.want)-len(got))/512)
		if b.must(c.ReadAt(got, uint64(off))); !bytes.Equal(got, b.want[off:][:len(got)]) {
			b.Fatalf("the read at %d differs from the model", off)
		}
	}
	b.must(c.Sync())
}

func (b *bed) holds(c *nbdclient.Client, want []byte, when string) {
	b.Helper()
	if c.Size() != uint64(len(want)) {
		b.Fatalf("%s, the disk has %d bytes, want %d", when, c.Size(), len(want))
	}
	got := make([]byte, 4<<20)
	for off := 0; off < len(want); off += len(got) {
		part := want[off:min(len(want), off+len(got))]
		if b.must(c.ReadAt(got[:len(part)], uint64(off))); !bytes.Equal(got[:len(part)], part) {
			b.Fatalf("%s, the 4 MiB at %d differ from the model", when, off)
		}
	}
}

func (b *modelBed) inSync() {
	b.Helper()
	b.must(b.site.Call(b.ctx, b.prod, nil, "reverse", groupName, "--wait"))
}

func (b *modelBed) hostHolds() {
	b.Helper()
	b.inStateAt(b.site.Source, "Protected")
	x := b.source("a")
	c, err := nbdclient.Dial(b.ctx, nbdclient.Options{Socket: x.Socket, Export: x.Export})
	b.must(err)
	defer c.Close()
	b.holds(c, b.want, "after the failback")
}

// failBack also compares the host's disk with the model.
func (b *modelBed) failBack() {
	b.Helper()
	b.must(b.site.Call(b.ctx, b.prod, nil, "failback", groupName))
	b.hostHolds()
	var branches adminv1.ListBranchesResponse
	b.must(b.site.Call(b.ctx, b.site.Source, &branches, "branch", "list", groupName))
	if len(branches.Branches) > 0 {
		b.Errorf("the host has saved blocks that it never wrote: %v", branches.Branches)
	}
}

func (b *bed) logged(n *site.Node, text string) bool {
	log, err := os.ReadFile(n.LogPath())
	b.must(err)
	return strings.Contains(string(log), text)
}

// A disk is rewritten twice on nodes that have room for a part of it only, journal included.
func TestProductionOutgrowsItsNode(t *testing.T) {
	b := newModelBed(t, sized(2048, 288), sized(512, 256))
	b.site.Source.Kill()
	first, size := b.prod, len(b.want)
	b.rewrite(b.connect(first), 0, size)
	first.Kill()
	b.must(first.Start())
	c := b.connect(first)
	b.holds(c, b.want, "after kill -9")
	b.rewrite(c, 0, size)
	if g := b.inStateAt(first, "FailedOver"); g.GetProduction().GetNode() != first.Name {
		t.Fatalf("production has left its node: %v", g.GetProduction())
	}
	standby := b.awaitStandby()
	first.Kill()
	c = b.awaitTakeover(standby)
	b.holds(c, b.want, "after the takeover")
	b.rewrite(c, 0, sized(size/2, size)) // The history now lacks a shard of each write.
	b.holds(c, b.want, "with a node down")
}

// The host is away for more writes than the journal holds. Production goes on, and the host gets
// only what it has missed.
func TestAbsentHostDoesNotStopProduction(t *testing.T) {
	b := newModelBed(t, 96, 512)
	b.inSync()
	c := b.connect(b.prod)
	b.rewrite(c, 0, 1<<20)
	b.inSync()
	b.must(b.site.Source.Stop(patience))
	b.rewrite(c, 0, 80<<20)
	b.must(errors.Join(c.Close(), b.site.Source.Start()))
	b.inSync()
	if b.logged(b.prod, "begins with a comparison of the disks") {
		t.Error("the whole disks were compared")
	}
	b.failBack()
}

// The host's disk is compared with the failover's point, which is smaller than production's.
func TestForeignWritesAreSavedAfterProductionHasGrown(t *testing.T) {
	b := newModelBed(t, 8, 0)
	b.must(b.site.Source.Stop(patience))
	b.must(b.site.Call(b.ctx, b.prod, nil, "disk", "grow", groupName, "a", "--size", "12MiB"))
	b.want = append(b.want, make([]byte, 4<<20)...)
	b.spoil("a", 8<<20)
	b.must(b.site.Source.Start())
	b.inSync()
	b.must(b.site.Call(b.ctx, b.prod, nil, "failback", groupName))
	b.savedBranch()
	b.hostHolds()
}

func TestFailedOverDiskGrows(t *testing.T) {
	b := newModelBed(t, 8, 0)
	grow := func(n *site.Node, mib int) *nbdclient.Client {
		b.Helper()
		var r adminv1.GrowDiskResponse
		b.must(b.site.Call(b.ctx, n, &r, "disk", "grow", groupName, "a", "--size", fmt.Sprintf("%dMiB", mib)))
		if r.Before != uint64(len(b.want)) || r.After != uint64(mib)<<20 {
			t.Fatalf("grew from %d to %d", r.Before, r.After)
		}
		b.want = append(b.want, make([]byte, mib<<20-len(b.want))...)
		c := b.connect(b.prod)
		b.holds(c, b.want, "after growing")
		b.rewrite(c, int(r.Before)-512, int(r.Before)+1<<20)
		return c
	}
	for want, flags := range map[string][]string{"add --size": nil, "cannot shrink": {"--size", "4MiB"}} {
		if err := b.site.Call(b.ctx, b.prod, nil, append([]string{"disk", "grow", groupName, "a"}, flags...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("grow %v: %v", flags, err)
		}
	}
	grow(b.otherNodes()[0], 12)
	old := b.prod
	old.Kill()
	b.must(old.Start())
	b.holds(b.connect(old), b.want, "after kill -9")

	grow(b.prod, 16)
	standby := b.awaitStandby()
	old.Kill()
	b.holds(b.awaitTakeover(standby), b.want, "after the takeover")
	b.must(old.Start())
	b.awaitStandby()

	// During reverse replication, the host's image has stray data where the disk will grow.
	b.inSync()
	image, err := os.OpenFile(filepath.Join(b.dir, "a"), os.O_WRONLY, 0)
	b.must(err)
	_, err = image.WriteAt([]byte("stray"), 19<<20)
	b.must(errors.Join(err, image.Close()))
	b.must(grow(b.prod, 20).Close())
	b.failBack()
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName))
}

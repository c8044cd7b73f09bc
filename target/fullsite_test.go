package target

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// smallFS mounts a file system of which about room bytes are free.
func smallFS(t *testing.T, kind string, room int64) string {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a file system")
	}
	dir, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	commands := [][]string{{"mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", dir}}
	if kind == "btrfs" {
		commands = [][]string{{"truncate", "-s", "160M", image}, {"mkfs.btrfs", "-q", image}, {"mount", "-o", "loop", image, dir}}
	}
	for _, c := range commands {
		if out, err := exec.Command(c[0], c[1:]...).CombinedOutput(); err != nil {
			t.Skipf("cannot mount %s: %v: %v: %s", kind, c, err, out)
		}
	}
	t.Cleanup(func() { noErr(t, syscall.Unmount(dir, 0)) })
	leaveFree(t, dir, room)
	return dir
}

// syncFS brings the free space that Btrfs reports up to date.
func syncFS(t *testing.T, dir string) {
	d, err := os.Open(dir)
	noErr(t, err)
	noErr(t, errors.Join(unix.Syncfs(int(d.Fd())), d.Close()))
}

// leaveFree fills a file system with a file of another program.
func leaveFree(t *testing.T, dir string, room int64) {
	f, err := os.CreateTemp(dir, "other")
	noErr(t, err)
	defer f.Close()
	syncFS(t, dir)
	free, _, err := vfs.Space(dir)
	noErr(t, err)
	const piece = 64 << 10
	for off := int64(0); off+piece <= int64(free)-room && err == nil; off += piece {
		err = syscall.Fallocate(int(f.Fd()), 0, off, piece)
	}
	if !vfs.IsNoSpace(err) {
		noErr(t, err)
	}
}

// Nodes fill up with history, and another program takes the last bytes. A shorter policy must free
// enough for new writes to be stored with all their shards.
func TestFullSiteFreesSpace(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, small int
		kind         string
		// The history is in packs, and the reserve has gone to a failover. Otherwise it is in segments
		// that are all still needed in part.
		packed bool
	}{
		"one node":          {1, 1, "tmpfs", false},
		"three nodes":       {3, 3, "tmpfs", false},
		"one node of three": {3, 1, "tmpfs", false},
		"btrfs":             {1, 1, "btrfs", false},
		"one node of four":  {4, 1, "tmpfs", false},
		"without a reserve": {1, 1, "tmpfs", true},
	} {
		t.Run(name, func(t *testing.T) {
			const file, hotBlocks = 2 << 20, 256
			dirs := map[redoubt.NodeID]string{}
			for _, id := range []redoubt.NodeID{"n1", "n2", "n3"}[:c.small] {
				dirs[id] = smallFS(t, c.kind, 12*file)
			}
			clk := &clock{}
			clk.set(day1())
			s := newSiteAtWith(t, c.nodes, clk.now, func(o *Options) {
				if o.LogFileSize, o.RegionBytes = file, file/2; dirs[o.Node.ID()] != "" {
					o.Dir = filepath.Join(dirs[o.Node.ID()], "target")
				}
			})
			f := &feed{t: t, s: s, group: "shop", rng: seeded.Rand(t), c: clk, epoch: 1, disk: redoubt.Disk{ID: 1, Name: "root", Size: 3 << 20}}
			f.connect()
			f.policy(parsed(t, "every=1m,1m=30d"))
			for at := 0; at < f.blocks(); at += copyBlocks { // Segments are small beside a log file, as in production.
				b := f.builder()
				f.put(b, written{time: clk.now().UnixNano(), at: at, n: copyBlocks})
				f.commit(b)
			}
			f.baseline()
			small, cold := s.nodes[:c.small], 0
			full := func(h *host) bool {
				syncFS(t, dirs[h.id])
				return h.store.peers.Full(h.id)
			}
			write := func() {
				clk.add(time.Minute)
				b := f.builder()
				for range 16 {
					f.put(b, written{time: clk.now().UnixNano(), at: f.rng.IntN(hotBlocks - 1), n: 2})
				}
				f.put(b, written{time: clk.now().UnixNano(), at: hotBlocks + cold%(f.blocks()-hotBlocks), n: 1})
				f.commit(b)
				cold++
			}
			for !slices.ContainsFunc(small, full) {
				if write(); c.packed && cold%16 == 0 {
					noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
					f.logBytes()
				}
			}
			s.whole(f.group)
			f.st.Close()
			for _, h := range small {
				if c.packed {
					noErr(t, h.store.log.Spare())
				}
				h.stop() // It gives up the rest of its open file.
				leaveFree(t, dirs[h.id], 0)
				h.start()
				s.eventually("a leader", func() bool { return h.node.Barrier(t.Context()) == nil })
			}
			f.connect()
			s.eventually("the nodes to be known as up and full", func() bool {
				return !slices.ContainsFunc(small, func(h *host) bool { return !f.owner.store.peers.Up(h.id) || !f.owner.store.peers.Full(h.id) })
			})
			if c.small < c.nodes {
				for range 20 { // These lack a shard.
					write()
				}
			}

			before := f.owner.node.Catalog().Redundancy(f.group).Bytes
			shorter := parsed(t, "every=1m,1m=3m")
			if p, err := f.owner.store.Retention().Preview(t.Context(), f.group, &shorter); err != nil || p.Forecast.Free > 0 {
				t.Errorf("the preview overlooks the full node: %+v, %v", p, err)
			}
			f.policy(shorter)
			for pass := 1; ; pass++ { // A job that does not fit is repeated by the next pass.
				err := f.owner.store.Retention().Retain(t.Context(), f.group)
				f.synced()
				f.logBytes()
				after := f.owner.node.Catalog().Redundancy(f.group).Bytes
				if err == nil && after < before/2 {
					break
				} else if pass == 5 {
					t.Fatalf("%d of %d bytes are left: %v", after, before, err)
				}
			}
			s.eventually("free space", func() bool { return !slices.ContainsFunc(small, full) })
			for range 32 {
				write()
			}
			s.whole(f.group)
			f.synced()
			f.checkKept(f.retained())
		})
	}
}

// A node that another program has filled has no shards of the later segments. Packs of those would
// use up its reserve for good. The other nodes still delete what has expired.
func TestFullNodeKeepsItsReserve(t *testing.T) {
	const file = 2 << 20
	dir := smallFS(t, "tmpfs", 12*file)
	f := compacting(t, func(o *Options) {
		if o.LogFileSize = file; o.Node.ID() == "n1" {
			o.Dir = filepath.Join(dir, "target")
		}
	})
	h := f.s.nodes[0]
	f.s.whole(f.group)
	f.st.Close()
	h.stop()
	leaveFree(t, dir, 0)
	h.start()
	f.s.eventually("a leader", func() bool { return h.node.Barrier(t.Context()) == nil })
	f.connect()
	f.s.eventually("the node to be known as up and full", func() bool { return f.owner.store.peers.Up(h.id) && f.owner.store.peers.Full(h.id) })
	f.policy(parsed(t, "every=2m,10m=1d"))
	f.age(24)
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	if n := f.owner.node.Catalog().Compaction(f.group).Segments; n != 1 {
		t.Errorf("%d segments were compacted, but the full node has shards of only one", n)
	}
	before := f.owner.node.Catalog().Redundancy(f.group).Bytes
	f.policy(parsed(t, "every=2m"))
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	if after := f.owner.node.Catalog().Redundancy(f.group).Bytes; after > before/2 {
		t.Errorf("%d of %d bytes are left", after, before)
	}
	f.synced()
	f.check(f.retained(), 1)
}

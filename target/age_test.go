package target

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/timeline"
)

var ageMiB = flag.Uint64("age.mib", 4, "size of the smaller disk of BenchmarkAge, in MiB")

// ageRegion scales the regions and packs of compaction down by 64.
const ageRegion = 2 << 20

// BenchmarkAge takes three nodes through a year of simulated time, and prints what the history costs
// as it ages. bench/DESIGN.md explains the columns.
func BenchmarkAge(b *testing.B) {
	for _, load := range ageLoads {
		b.Run(load.name, func(b *testing.B) {
			fmt.Printf("\n| %s: MiB | Day | Points | Segments | Catalog, KiB | Newest: bytes | CPU | Oldest: bytes | CPU | Upkeep reads | Space | Written |\n", load.name)
			fmt.Println("|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
			small, large := *ageMiB<<20, *ageMiB*10<<20
			ageDisk(b, load, small)
			perRegion := float64(ageDisk(b, load, large)) / float64(large/ageRegion)
			fmt.Printf("\nThe larger disk never had more than %.0f packs for each region.\n", perRegion)
		})
	}
}

// ageDisk prints the rows of one disk, and returns the most segments and packs that it had at the end of a day.
func ageDisk(b *testing.B, load ageLoad, size uint64) (most uint64) {
	fresh, aged := newAgeSite(b, size, nil), newAgeSite(b, size, seeded.Rand(b))
	defer fresh.stop()
	defer aged.stop()
	day := 0
	for _, until := range []int{1, 60, 180, 365} {
		var ingested int64
		if day == 0 {
			ingested = int64(size) // The first day includes the first copy.
		} else {
			aged.fs.reset()
		}
		for day < until {
			day++
			ingested += aged.writeUntil(day1().Add(time.Duration(day)*timeline.Day), load)
			aged.upkeep()
			most = max(most, aged.segments())
		}
		read, wrote := aged.fs.read.Load(), aged.fs.written.Load()
		kept := aged.retained()
		needed := aged.checkKept(kept)
		_, index := aged.logBytes()
		stored := float64(aged.allocated())*2/3 + float64(index)/3
		fmt.Printf("| %d | %d | %d | %d | %d | %s | %s | %.1f | %.2f | %.1f |\n", size>>20, day, len(kept), aged.segments(), aged.catalogMemory()>>10,
			aged.readAgainst(fresh, kept[len(kept)-1]), aged.readAgainst(fresh, kept[0]),
			float64(read)/float64(ingested), stored/float64(needed), float64(wrote)/float64(ingested))
	}
	return most
}

// ageSite is three nodes with one fully written disk.
type ageSite struct {
	*feed
	fs *countingFS
}

func newAgeSite(b *testing.B, size uint64, rng *rand.Rand) ageSite {
	c, fs, keys := &clock{}, &countingFS{FS: vfs.OS}, oneKey{secret.NewKey()}
	c.set(day1())
	// A real disk's history is thousands of times larger than the caches.
	s := openSite(&site{t: b, now: c.now, logFile: min(int64(size/10), 2*ageRegion), silent: time.Minute, cache: 1 << 10,
		set: func(o *Options) {
			o.FS, o.Keys, o.IndexBytes = fs, keys, int64(size/128)
			o.RegionBytes, o.HeadBytes = ageRegion, ageRegion/16
			o.Tick, o.IndexReclaim = time.Second, time.Second
			o.sweepCheck = -1 // It follows the real clock, and would add its reads to those of a point.
		}}, 3)
	f := &feed{t: b, s: s, group: "shop", rng: rng, c: c, epoch: 1, disk: redoubt.Disk{ID: 1, Name: "root", Size: size}}
	f.connect()
	f.firstCopy()
	a := ageSite{f, fs}
	a.upkeep()
	return a
}

func (a ageSite) stop() {
	a.st.Close()
	for _, h := range a.s.nodes {
		h.stop()
		noErr(a.t, os.RemoveAll(h.dir))
	}
}

// upkeep completes the background work that is due.
func (a ageSite) upkeep() {
	noErr(a.t, a.owner.store.Retention().Retain(a.t.Context(), a.group))
	for _, h := range a.s.nodes {
		noErr(a.t, h.store.garbage.Collect(a.t.Context()))
		noErr(a.t, h.store.idx.Settle(a.t.Context()))
	}
}

// allocated returns the space that the file system has given to the shard logs. Of each newest
// file, it counts only what is written.
func (a ageSite) allocated() (bytes int64) {
	for _, h := range a.s.nodes {
		files, err := filepath.Glob(filepath.Join(h.dir, "shards", "*.shards"))
		noErr(a.t, err)
		for _, name := range files[:len(files)-1] {
			var st syscall.Stat_t
			noErr(a.t, syscall.Stat(name, &st))
			bytes += st.Blocks * 512
		}
		bytes += h.store.log.Stats().Bytes - h.store.log.Usage().Bytes
	}
	return bytes
}

// segments counts the segments and packs that hold data.
func (a ageSite) segments() uint64 { return a.owner.node.Catalog().Redundancy(a.group).Segments }

// catalogMemory loads a snapshot of the catalog, and returns how much of the heap it needs. It takes the
// mean of many copies, because the running nodes use the heap too.
func (a ageSite) catalogMemory() int64 {
	noErr(a.t, a.owner.node.Snapshot())
	files, err := filepath.Glob(filepath.Join(a.owner.dir, "raft", "snapshots", "*", "state.bin"))
	noErr(a.t, err)
	snapshot, err := os.ReadFile(slices.MaxFunc(files, func(x, y string) int { return a.modified(x).Compare(a.modified(y)) }))
	noErr(a.t, err)
	copies := make([]*catalog.StateMachine, 1000)
	for i := range copies {
		copies[i] = catalog.NewStateMachine()
		noErr(a.t, copies[i].Restore(bytes.NewReader(snapshot)))
	}
	with := liveHeap()
	runtime.KeepAlive(copies)
	return (with - liveHeap()) / int64(len(copies))
}

func (a ageSite) modified(file string) time.Time {
	info, err := os.Stat(file)
	noErr(a.t, err)
	return info.ModTime()
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its content for one collection.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// readAgainst reads a point and the fresh disk in turns, once through each node. It returns two
// columns: the ratio of the bytes fetched, and that of the CPU time with its range.
func (a ageSite) readAgainst(fresh ageSite, point redoubt.LSN) string {
	var fetched, cpu [3]float64
	for node := range cpu {
		newBytes, newCPU := fresh.readWhole(node, redoubt.LSN(len(fresh.all)))
		oldBytes, oldCPU := a.readWhole(node, point)
		fetched[node], cpu[node] = float64(oldBytes)/float64(newBytes), float64(oldCPU)/float64(newCPU)
	}
	slices.Sort(fetched[:])
	slices.Sort(cpu[:])
	return fmt.Sprintf("%.1f | %.1f (%.1f to %.1f)", fetched[1], cpu[1], cpu[0], cpu[2])
}

// readWhole reads a point in order. It returns the bytes that all nodes read from their files, and the CPU time.
func (a ageSite) readWhole(node int, point redoubt.LSN) (int64, time.Duration) {
	buf := make([]byte, readBlocks*feedBlock)
	runtime.GC()
	a.fs.reset()
	start := a.cpuTime()
	v, err := a.s.nodes[node].store.View(a.t.Context(), a.group, a.position(point))
	noErr(a.t, err)
	defer v.Close()
	for off := uint64(0); off < a.disk.Size; off += uint64(len(buf)) {
		noErr(a.t, v.ReadThrough(a.disk.ID, buf, off))
	}
	return a.fs.read.Load(), a.cpuTime() - start
}

func (a ageSite) cpuTime() time.Duration {
	var u syscall.Rusage
	noErr(a.t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// oneKey encrypts all groups with the same key.
type oneKey struct{ key secret.Key }

func (k oneKey) CurrentKey(string) (secret.KeyID, secret.Key, error) { return k.key.ID(), k.key, nil }
func (k oneKey) Key(string, secret.KeyID) (secret.Key, error)        { return k.key, nil }

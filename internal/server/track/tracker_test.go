package track

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cilium/ebpf/btf"
	"pgregory.net/rapid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// simulation is a Tracker of one disk in ordinary memory, and does what the programs would.
// systest/serverkernel tests the programs themselves.
type simulation struct {
	*Tracker
	disk  *disk
	clock time.Duration
}

func simulate(size uint64) *simulation {
	header, words := plan(size)
	s := &simulation{disk: newDisk(shared{words: make([]atomic.Uint64, words)}, header), clock: time.Second}
	s.Tracker = &Tracker{state: shared{words: make([]atomic.Uint64, rowWords)}, disks: map[string]*disk{"a": s.disk},
		now: func() time.Duration { return s.clock }}
	return s
}

func blocks(first, n uint64) redoubt.Extent {
	return redoubt.Extent{Off: first * server.BlockSize, Len: n * server.BlockSize}
}

func (s *simulation) mark(b *bitmap, e redoubt.Extent) {
	first, last := e.Off/server.BlockSize, e.End()/server.BlockSize-1
	if last-first >= coarseFrom {
		b.fill(first, first|63)
		b.fill(s.disk.coarse*64+first/64+1, s.disk.coarse*64+last/64-1)
		first = last &^ 63
	}
	b.fill(first, last)
}

func (s *simulation) entry(n int) []atomic.Uint64 {
	return s.disk.words[(1+n/rowEntries)*rowWords+n%rowEntries:]
}

func (s *simulation) issue(n int, e redoubt.Extent) {
	s.entry(n)[entryKey].Store(1)
	s.entry(n)[entrySeen].Store(0)
	s.entry(n)[entrySpan].Store(e.Off/server.BlockSize<<spanBits | e.Len/server.BlockSize)
	s.mark(&s.disk.bitmaps[issued], e)
}

func (s *simulation) complete(n int, e redoubt.Extent) {
	round := s.round()
	s.mark(s.disk.active(round), e)
	if s.round() != round {
		s.mark(s.disk.inactive(round), e)
	}
	s.entry(n)[entrySpan].Store(0)
	s.entry(n)[entryKey].Store(0)
}

func (s *simulation) begin() (list []redoubt.Extent) {
	_ = s.Begin(func(_ string, e redoubt.Extent) { list = append(list, e) })
	return list
}

func (s *simulation) disturbed(e redoubt.Extent) (list []redoubt.Extent) {
	s.Disturbed("a", e, func(e redoubt.Extent) { list = append(list, e) })
	return list
}

func (s *simulation) retained() (list []redoubt.Extent) {
	s.Retained(func(_ string, e redoubt.Extent) { list = append(list, e) })
	return list
}

func expect(t rapid.TB, what string, got []redoubt.Extent, want ...redoubt.Extent) {
	t.Helper()
	if want = extents.Union(slices.Clone(want)); !slices.Equal(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestRoundsFollowAModel(t *testing.T) {
	const size = 300_001 // blocks, which need two words of the top level
	rapid.Check(t, func(t *rapid.T) {
		s, inFlight := simulate(size*server.BlockSize-512), map[int]redoubt.Extent{}
		var changed, disturbed, retained []redoubt.Extent
		s.begin()
		t.Repeat(map[string]func(*rapid.T){
			"event": func(t *rapid.T) {
				n := rapid.SampledFrom([]int{0, 33, tableRows*rowEntries - 1}).Draw(t, "entry")
				if e, ok := inFlight[n]; ok {
					s.complete(n, e)
					changed = append(changed, e)
					delete(inFlight, n)
					return
				}
				first := rapid.Uint64Range(0, size-1).Draw(t, "first")
				inFlight[n] = blocks(first, rapid.Uint64Range(1, size-first).Draw(t, "blocks"))
				s.issue(n, inFlight[n])
				disturbed = append(disturbed, inFlight[n])
			},
			"begin": func(t *rapid.T) {
				expect(t, "changed", s.begin(), changed...)
				changed, disturbed, retained = nil, nil, append(retained, changed...)
				for _, e := range inFlight {
					disturbed = append(disturbed, e)
				}
			},
			"release": func(*rapid.T) {
				s.Release(1)
				retained = nil
			},
			"": func(t *rapid.T) {
				expect(t, "disturbed", s.disturbed(blocks(0, size)), disturbed...)
				expect(t, "retained", s.retained(), retained...)
				if s.Changed() != (changed != nil) {
					t.Fatalf("Changed is %v with %v", s.Changed(), changed)
				}
			},
		})
	})
}

// A writer stores ascending numbers in a ring of blocks, so the numbers of an instant are consecutive.
func TestConcurrentRoundsShowAnInstant(t *testing.T) {
	const ring, distance = 4096, 17
	s := simulate(ring * distance * server.BlockSize)
	var data [ring]atomic.Uint64
	var writer sync.WaitGroup
	var done atomic.Bool
	defer writer.Wait()
	writer.Go(func() {
		defer done.Store(true)
		for n := range uint64(100 * ring) {
			e := blocks(n%ring*distance, 1)
			s.issue(int(n%ring), e)
			data[n%ring].Store(n)
			s.complete(int(n%ring), e)
		}
	})
	image := make([]uint64, ring)
	var failed []redoubt.Extent
	for last := false; !last; {
		last = done.Load()
		list := extents.Union(append(s.begin(), failed...))
		failed = nil
		for _, e := range list {
			i := e.Off / server.BlockSize / distance
			image[i] = data[i].Load()
			failed = append(failed, s.disturbed(e)...)
		}
		if failed == nil && slices.Max(image)-slices.Min(image) >= ring {
			t.Fatalf("a round has passed with the numbers %d and %d", slices.Min(image), slices.Max(image))
		}
	}
	if failed != nil || slices.Min(image) != 99*ring {
		t.Fatalf("at the end, the oldest number is %d and %v are disturbed", slices.Min(image), failed)
	}
}

func TestInterruptedRoundRetainsAllBlocks(t *testing.T) {
	s, written := simulate(4<<30), []redoubt.Extent{blocks(1, 1), blocks(70, 1), blocks(200, 1), blocks(500_000, 9000)}
	for _, e := range written {
		s.complete(0, e)
	}
	func() {
		defer func() { _ = recover() }()
		_ = s.Begin(func(string, redoubt.Extent) { panic("killed") })
	}()
	s.disk.repair(s.round())
	expect(t, "retained", s.retained(), written...)
	s.begin()
	expect(t, "disturbed", s.disturbed(blocks(0, 1<<20)))
}

func TestNothingStaysDisturbedForEver(t *testing.T) {
	s, all, stuck := simulate(1<<20), blocks(0, 256), blocks(7, 2)
	expect(t, "before the first round", s.disturbed(all), all)
	s.issue(0, stuck)
	s.disk.words[headerFull].Add(1)
	for range 2 {
		expect(t, "changed", s.begin())
		expect(t, "with a full table", s.disturbed(all), all)
		s.clock += expiry
	}
	s.begin()
	expect(t, "while the entry expires", s.disturbed(all), stuck)
	expect(t, "changed", s.begin(), stuck)
	expect(t, "afterwards", s.disturbed(all))
}

func TestLargeDisks(t *testing.T) {
	for _, tib := range []uint64{1, 4, 16} {
		if _, words := plan(tib << 40); words*8 > tib*120<<20 {
			t.Errorf("%d TiB need %d MiB", tib, words*8>>20)
		}
	}
	s := simulate(64 << 30)
	s.begin()
	for n, e := range []redoubt.Extent{blocks(16<<20-1, 1), blocks(12<<20, 1<<20)} {
		expect(t, "before the write", s.disturbed(e))
		s.issue(n, e)
		expect(t, "in the shortened bitmap", s.disturbed(e), e)
	}
}

func TestOnlySkipsOfAllCopiesAreALoss(t *testing.T) {
	history := make(skipHistory, rowWords)
	for i, step := range []struct {
		counts []uint64
		lost   bool
	}{
		{[]uint64{5, 5, 0, 0, 0, 5}, false},
		{[]uint64{5, 5, 1, 0, 0, 5}, true}, // The previous sample may have been taken during the event.
		{[]uint64{5, 5, 1, 0, 0, 5}, false},
		{[]uint64{5, 5, 2, 1, 1, 5}, false},
		{[]uint64{5, 5, 2, 2, 2, 6}, true},
	} {
		lost := false
		history.update(step.counts, time.Duration(i+1)*skipWindow, func() { lost = true })
		if lost != step.lost {
			t.Errorf("step %d: lost is %v", i, lost)
		}
	}
	for kernel, want := range map[[2]string]bool{
		{"6.12.95+deb12-amd64", "#1 SMP PREEMPT_DYNAMIC"}: false, {"6.1.0-48-rt-amd64", "#1 SMP PREEMPT_RT"}: true, {"7.0.0", "#1 SMP"}: true,
	} {
		if preemptible(kernel[0], kernel[1]) != want {
			t.Errorf("%v: want %v", kernel, want)
		}
	}
}

func TestFieldsAreFoundByNameAndSize(t *testing.T) {
	inner := &btf.Struct{Members: []btf.Member{{Name: "size", Type: &btf.Int{Size: 4}, Offset: 32}}}
	outer := &btf.Struct{Members: []btf.Member{{Offset: 64, Type: &btf.Union{Members: []btf.Member{{Name: "iter", Type: inner}}}}}}
	if offset, ok := findField(outer, []string{"iter", "size"}, 4); !ok || offset != 96 {
		t.Errorf("got %d, %v", offset, ok)
	}
	if _, ok := findField(outer, []string{"iter", "size"}, 8); ok {
		t.Error("a field of another size is accepted")
	}
}

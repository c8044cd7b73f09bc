package rounds_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
)

const diskSize = servertest.DiskBlocks * server.BlockSize

var names = []string{"sda", "sdb"}

// replica follows a simulated server as package source does.
type replica struct {
	*testing.T
	*servertest.Computer
	machine      *rounds.Machine
	swap         []redoubt.Extent
	since, saved string
	images       map[string][]byte
	pending      map[string][]redoubt.Extent
	fullReads    int
}

func withReplica(t *testing.T, test func(*replica)) {
	synctest.Test(t, func(t *testing.T) {
		r := &replica{T: t, Computer: servertest.New(names...), images: map[string][]byte{"sda": make([]byte, diskSize), "sdb": make([]byte, diskSize)}}
		r.restart()
		r.mustMakePoint()
		r.fullReads = 0
		test(r)
	})
}

func (r *replica) restart() {
	tracker, _ := r.OpenTracker()
	r.since, r.pending = r.saved, map[string][]redoubt.Extent{}
	r.machine = &rounds.Machine{Tracker: tracker, OpenDisk: r.OpenDisk, Memory: 2 * diskSize, Patience: time.Second, Hold: r.Pause,
		Disks: func() (disks []rounds.Disk, err error) {
			present, err := r.DisksWithoutReading(nil)
			for _, d := range present {
				disks = append(disks, rounds.Disk{Disk: d, Swap: r.swap})
			}
			return disks, err
		}}
}

func (r *replica) open() capture.Cut {
	cut, err := r.machine.Cut(r.Context(), r.since, names)
	if err != nil {
		r.Fatal(err)
	}
	r.since = cut.ID()
	return cut
}

// follow copies one cut, and reports whether it is a recovery point.
func (r *replica) follow() bool {
	cut := r.open()
	for _, name := range names {
		todo := r.pending[name]
		if known, _ := cut.Disk(name).Changed(func(e redoubt.Extent) { todo = append(todo, e) }); !known {
			todo, r.fullReads = []redoubt.Extent{{Len: diskSize}}, r.fullReads+1
		}
		for _, e := range todo {
			before := bytes.Clone(r.images[name])
			if err := cut.Disk(name).ReadAt(r.images[name][e.Off:e.End()], e.Off); err != nil {
				r.Fatal(err)
			}
			cut.Disk(name).(capture.DamagedView).Unreadable(e, func(bad redoubt.Extent) { copy(r.images[name][bad.Off:bad.End()], before[bad.Off:]) })
		}
	}
	clear(r.pending)
	cut.(capture.LiveCut).Inexact(func(name string, e redoubt.Extent) { r.pending[name] = append(r.pending[name], e) })
	if err := cut.Check(); err != nil || cut.Close() != nil {
		r.Fatal(err)
	}
	if len(r.pending) == 0 {
		r.saved = r.since
		cut.(capture.LiveCut).Saved()
	}
	return len(r.pending) == 0
}

func (r *replica) mustMakePoint() {
	r.Helper()
	before := r.Writes()
	for tries := 1; !r.follow(); tries++ {
		if tries == 20 {
			r.Fatal("no cut becomes a recovery point")
		}
	}
	if writes, err := r.Judge(r.images); err != nil || writes < before {
		r.Fatalf("the point has %d of %d writes: %v", writes, before, err)
	}
}

func TestPointsAreExactUnderLoad(t *testing.T) {
	for name, memory := range map[string]uint64{"in memory": 2 * diskSize, "too large for the memory": 64 << 10} {
		t.Run(name, func(t *testing.T) {
			withReplica(t, func(r *replica) {
				r.machine.Memory, r.machine.HoldLimit = memory, func() time.Duration { return time.Second }
				defer r.Load("sda", servertest.DiskBlocks, 2*time.Millisecond)()
				defer r.Load("sdb", 16, 700*time.Microsecond)()
				for range 30 {
					time.Sleep(300 * time.Millisecond)
					r.mustMakePoint()
				}
				if r.Pauses.Load() > 0 || r.fullReads > 0 {
					r.Errorf("%d pauses and %d full reads", r.Pauses.Load(), r.fullReads)
				}
			})
		})
	}
}

type unchecked struct{ server.Tracker }

func (unchecked) Disturbed(string, redoubt.Extent, func(redoubt.Extent)) {}

func TestJudgeRejectsUncheckedRounds(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.machine.Tracker = unchecked{r.machine.Tracker}
		defer r.Load("sdb", 16, 700*time.Microsecond)()
		for range 30 {
			time.Sleep(300 * time.Millisecond)
			r.follow()
			if _, err := r.Judge(r.images); err != nil {
				return
			}
		}
		r.Error("all points passed without the check")
	})
}

func TestBlockThatNeverRestsNeedsAHold(t *testing.T) {
	withReplica(t, func(r *replica) {
		defer r.Load("sda", 1, 0)()
		time.Sleep(10 * time.Millisecond)
		for _, limit := range []time.Duration{0, servertest.Latency} {
			r.machine.HoldLimit = func() time.Duration { return limit }
			if r.follow() || r.Pauses.Load() > 0 {
				r.Fatalf("a point or a pause with a limit of %s", limit)
			}
		}
		r.machine.HoldLimit, r.machine.Patience = func() time.Duration { return time.Second }, 0
		r.mustMakePoint()
		time.Sleep(3 * servertest.Latency)
		if r.follow(); r.Pauses.Load() != 1 {
			r.Errorf("%d pauses, want one and then a rest", r.Pauses.Load())
		}
	})
}

func TestChangesOutliveUnsavedCuts(t *testing.T) {
	withReplica(t, func(r *replica) {
		first := r.saved
		for block := range uint64(3) {
			r.Write("sda", block)
			r.open()
		}
		if r.restart(); r.machine.Unchanged(r.Context(), r.since, names) {
			r.Error("unchanged after a restart")
		}
		if r.mustMakePoint(); r.fullReads > 0 || !r.machine.Unchanged(r.Context(), r.since, names) {
			r.Errorf("%d full reads, or not unchanged", r.fullReads)
		}
		r.since = first
		if r.mustMakePoint(); r.fullReads != len(names) {
			r.Error("the changes since a released cut count as known")
		}
	})
}

func TestLostTrackIsNeverSilent(t *testing.T) {
	withReplica(t, func(r *replica) {
		cut := r.open()
		r.Write("sda", 7)
		if r.LoseTrack(); cut.Check() == nil || r.machine.Unchanged(r.Context(), r.since, names) {
			r.Error("the loss went unnoticed")
		}
		r.mustMakePoint()
	})
}

func TestSwapIsSkippedUntilItIsTurnedOff(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.swap = []redoubt.Extent{{Off: 2 * server.BlockSize, Len: 2 * server.BlockSize}}
		r.mustMakePoint()
		r.BytesRead.Store(0)
		for block := range uint64(5) {
			r.Write("sda", block)
		}
		if r.follow(); r.BytesRead.Load() != 3*server.BlockSize {
			r.Errorf("read %d bytes", r.BytesRead.Load())
		}
		got := bytes.Repeat([]byte{1}, 4*server.BlockSize)
		if err := r.open().Disk("sda").ReadAt(got, 513); err != nil || !bytes.Equal(got, r.images["sda"][513:][:len(got)]) {
			r.Errorf("an unaligned read across the swap space differs: %v", err)
		}
		r.swap = nil
		r.mustMakePoint()
	})
}

func TestHoldTakesOnlyBusyDisksAndOutlastsRefusals(t *testing.T) {
	withReplica(t, func(r *replica) {
		var asked []string
		r.machine.HoldLimit = func() time.Duration { return time.Second }
		r.machine.Hold = func(ctx context.Context, devices []string, limit time.Duration) (func() error, error) {
			if asked = append(asked, devices...); len(asked) < 3 {
				return nil, hold.ErrUnflushed
			}
			return r.Pause(ctx, devices, limit)
		}
		defer r.Load("sda", servertest.DiskBlocks, 20*time.Millisecond)()
		defer r.Load("sdb", 1, 0)()
		time.Sleep(100 * time.Millisecond)
		if !r.follow() || fmt.Sprint(asked) != "[sdb sdb sdb]" {
			r.Errorf("no point, or holds of %v", asked)
		}
	})
}

func TestBadBlockIsRetriedRarelyAndAfterAWrite(t *testing.T) {
	withReplica(t, func(r *replica) {
		r.SetUnreadable("sda", redoubt.Extent{Off: 5*server.BlockSize + 1024, Len: 512})
		r.LoseTrack()
		r.mustMakePoint()
		if bad := r.machine.Bad.List(); len(bad) != 1 || bad[0].Offset != 5*server.BlockSize+1024 {
			r.Fatalf("bad blocks: %v", bad)
		}
		for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(10 * time.Second) {
			r.follow()
		}
		if n := r.FailedReads.Load(); n > 20 {
			r.Errorf("%d reads have failed in an hour", n)
		}
		r.SetUnreadable("sda", redoubt.Extent{})
		r.Write("sda", 5)
		if r.mustMakePoint(); len(r.machine.Bad.List()) > 0 {
			r.Error("the block is still bad")
		}
	})
}

func TestFailedDiskIsNotBadSectors(t *testing.T) {
	withReplica(t, func(r *replica) {
		fails := func(written uint64, unreadable redoubt.Extent, wantBad int) {
			for block := range written {
				r.Write("sda", 1+block)
			}
			r.SetUnreadable("sda", unreadable)
			if _, err := r.machine.Cut(r.Context(), r.since, names); !errors.Is(err, syscall.EIO) || len(r.machine.Bad.List()) != wantBad {
				r.Errorf("%v is unreadable: got %v and %d bad blocks", unreadable, err, len(r.machine.Bad.List()))
			}
		}
		fails(1, redoubt.Extent{Len: diskSize}, 0)
		fails(300, redoubt.Extent{Off: server.BlockSize, Len: diskSize}, 256)
	})
}

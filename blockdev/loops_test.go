package blockdev

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestIdleGroupsHoldNoThreads(t *testing.T) {
	threads := func() int {
		list, err := os.ReadDir("/proc/self/task")
		noError(t, err)
		return len(list)
	}
	const groups = 40
	before := threads()
	for range groups {
		r := newRig(t, GroupOptions{ApplyInterval: time.Millisecond}, nil, 4096)
		defer r.close(t)
		noError(t, r.g.volumes()[0].Write(make([]byte, 4096), 0, false))
		noError(t, r.g.Drain(t.Context()))
	}
	if n := threads() - before; n >= groups {
		t.Errorf("%d groups have added %d threads", groups, n)
	}
}

func TestGiveWayLowersOnlyItsOwnPriority(t *testing.T) {
	nice := func() int {
		p, _ := unix.Getpriority(unix.PRIO_PROCESS, 0) // cannot fail for the calling thread
		return 20 - p
	}
	normal := nice()
	if normal >= loopNice {
		t.Skip("not applicable: the test runs at a low priority")
	}
	for range 100 {
		var inside, after, tid int
		giveWay(func() { inside, tid = nice(), unix.Gettid() })
		if after = nice(); inside != loopNice || after != normal || tid == unix.Getpid() {
			t.Fatalf("thread %d of process %d worked at nice %d, and its caller continues at %d", tid, unix.Getpid(), inside, after)
		}
	}
}

// pauseCounter counts the applier's turns.
type pauseCounter struct {
	Backing
	turns chan struct{}
}

func (p pauseCounter) writesPaused() { p.turns <- struct{}{} }

func TestApplierRunsOnlyAfterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, GroupOptions{}, nil, 4096)
		defer r.close(t)
		v := r.g.volumes()[0]
		turns := make(chan struct{}, 1000)
		v.disk.backing = pauseCounter{v.disk.backing, turns}
		for i := range 3 {
			noError(t, v.Write(make([]byte, 4096), 0, false))
			time.Sleep(r.g.o.ApplyInterval)
			synctest.Wait()
			if r.g.needsRound() {
				t.Fatalf("write %d is still in memory after an interval", i)
			}
			time.Sleep(time.Minute)
			if applied := r.j.Applied(); len(turns) != i+1 || applied != r.j.Head().LSN {
				t.Fatalf("after %d writes there were %d turns, and LSN %d is applied", i+1, len(turns), applied)
			}
		}
	})
}

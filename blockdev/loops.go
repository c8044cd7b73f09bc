package blockdev

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// applier moves writes from memory to the backings, in rounds: after every
// ApplyInterval, when a quarter of the memory is used (in a burst: burstRound), or
// when somebody waits. Its ticker stops while there is nothing to apply.
func (g *Group) applier() {
	const op = "apply journal to disks"
	defer g.ends.Done()
	tick := time.NewTicker(g.o.ApplyInterval)
	defer tick.Stop()
	for idle := false; ; {
		select {
		case <-g.stop:
			return
		case <-g.arrival:
			if idle {
				idle = false
				tick.Reset(g.o.ApplyInterval)
			}
		case <-g.kick:
			g.perform(op, g.turn, g.kick)
		case <-tick.C:
			if idle = !g.needsRound(); idle {
				tick.Stop()
			} else {
				g.perform(op, g.turn, nil)
			}
		}
	}
}

// needsRound reports whether the applier has work. If it has none, the next write rings g.arrival.
func (g *Group) needsRound() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failed == nil && (g.since.active != 0 || !g.backlog.empty())
}

// syncer makes what the rounds wrote durable in the backings and moves the
// journal's applied mark: after every SyncInterval, after SyncBytes, or when
// somebody waits. It runs beside the rounds, so that writers do not wait for the
// backings' disk, and a block that is written again and again reaches it once.
func (g *Group) syncer() {
	const op = "sync disks"
	defer g.ends.Done()
	tick := time.NewTicker(g.o.SyncInterval)
	defer tick.Stop()
	for {
		select {
		case <-g.stop:
			return
		case <-g.syncNow:
			g.perform(op, g.syncBackings, g.syncNow)
		case <-tick.C:
			if g.needsSync() {
				g.perform(op, g.syncBackings, nil)
			} else {
				g.freeSpareChunks()
			}
		}
	}
}

func (g *Group) needsSync() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.written != g.applied
}

// threadLinger is how long perform keeps its thread for another request. It spares a burst
// the cost of a new thread for each round.
const threadLinger = 50 * time.Millisecond

// perform does work at a low priority, and repeats it as long as again, which may be nil, is rung
// soon afterwards. The first failure latches; nothing reaches the backings after it.
func (g *Group) perform(op string, work func() error, again <-chan struct{}) {
	giveWay(func() {
		for g.Err() == nil {
			if err := work(); err != nil {
				g.fail(op, err)
			}
			if again == nil {
				return
			}
			select {
			case <-again:
			case <-time.After(min(threadLinger, g.o.ApplyInterval, g.o.SyncInterval)):
				return
			case <-g.stop:
				return
			}
		}
	})
}

// loopNice is the nice value of the applier's and the syncer's threads.
const loopNice = 5

// giveWay calls work on a thread that is nicer than those that serve clients. On few processors
// a round would otherwise hold up flushes for some milliseconds.
//
// The thread ends with the call, because raising its priority again needs privileges. An idle
// group therefore holds no thread. Each call also uses up one of the spare threads that Go starts
// during a burst of blocking system calls, and would never end by itself.
func giveWay(work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // a goroutine that ends while locked ends its thread
		if unix.Gettid() == unix.Getpid() {
			// The main thread cannot end. While it is locked here, the next attempt gets another.
			defer runtime.UnlockOSThread()
			giveWay(work)
			return
		}
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, loopNice)
		work()
	}()
	<-done
}

package serverkernel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/server/track"
)

// frozenDifference takes a point under a freeze, and counts the blocks in which it differs from the disks.
func (b *bed) frozenDifference(t *testing.T) int {
	holder := hold.New(memoryDir)
	defer holder.Close()
	release := must(holder.Hold(t.Context(), hold.Freeze, b.devices, time.Minute))
	defer func() { check(release()) }()
	if !b.cut() {
		t.Error("a cut under a freeze is inexact")
	}
	return b.differing()
}

func (b *bed) testFrozen(t *testing.T, cuts int) {
	defer b.work.start()()
	for range cuts {
		b.work.advance(ring / 2)
		if n := b.frozenDifference(t); n != 0 {
			t.Errorf("%d blocks differ from the frozen disks", n)
		}
	}
	await(b.cut)
	b.work.advance(2)
	n := b.differing()
	t.Logf("%d frozen points; without a freeze, %d blocks differ", cuts, n)
	if n == 0 {
		t.Fail()
	}
}

// testUnflushed leaves more unflushed than the slow disk can write within the limit of a pause.
func testUnflushed(t *testing.T) {
	sh("/sbin/mke2fs -Fqt ext4 -b 4096 -O ^has_journal /dev/" + slowDisk + "; mount -t ext4 /dev/" + slowDisk + " /mnt; dd if=/dev/zero of=/mnt/file bs=4k count=128 conv=fsync")
	defer sh("until umount /mnt; do sleep 0.1; done")
	f := must(os.OpenFile("/mnt/file", os.O_WRONLY, 0))
	defer f.Close()
	for i := range int64(64) {
		must(f.WriteAt(noise(block), 2*i*block))
	}
	holder := hold.New(memoryDir)
	defer holder.Close()
	if _, err := holder.Hold(t.Context(), hold.Pause, []string{slowDisk}, 500*time.Millisecond); !errors.Is(err, hold.ErrUnflushed) {
		t.Fatalf("a pause with unflushed data returned %v", err)
	}
	check(must(holder.Hold(t.Context(), hold.Pause, []string{slowDisk}, time.Minute))())
}

// stalling is a tracker whose rounds fail until the writes are held. It then stops the process once,
// between a round's instant and its reads.
type stalling struct {
	server.Tracker
	held, stopped bool
}

func (s *stalling) Begin(fn func(string, redoubt.Extent)) error {
	err := s.Tracker.Begin(fn)
	if s.held && !s.stopped {
		s.stopped = true
		check(unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP))
	}
	return err
}

func (s *stalling) Disturbed(disk string, e redoubt.Extent, fn func(redoubt.Extent)) {
	if s.held {
		s.Tracker.Disturbed(disk, e, fn)
	} else {
		fn(e)
	}
}

// agent takes a cut that needs a hold, and stalls in it. Its arguments are the limit, the previous
// cut and the disks. If it is continued, it goes on to a point, and prints the ID.
func agent() {
	tracker, holder := &stalling{Tracker: must(track.Open(pinDir))}, hold.New(memoryDir)
	r := newReplica(tracker, os.Args[3:]...)
	r.since, r.machine.Patience = os.Args[2], 0
	r.machine.HoldLimit = func() time.Duration { return must(time.ParseDuration(os.Args[1])) }
	r.machine.Hold = func(ctx context.Context, devices []string, limit time.Duration) (func() error, error) {
		release, err := holder.Hold(ctx, hold.Pause, devices, limit)
		tracker.held = err == nil
		return release, err
	}
	if r.cut() { // It includes all records, which are written again before the agent is continued.
		panic("a round that outlasted its hold has passed")
	}
	for !tracker.stopped { // The last round was too slow for a hold.
		r.cut()
	}
	r.machine.HoldLimit = nil
	await(r.cut)
	if r.scans != 0 {
		panic("a restart has lost the changes")
	}
	fmt.Print(r.since)
}

// forgetful is a control: a tracker that does not retain the blocks of earlier rounds.
type forgetful struct{ server.Tracker }

func (f forgetful) Retained(func(string, redoubt.Extent)) uint64 {
	return f.Tracker.Retained(func(string, redoubt.Extent) {})
}

// testStalled stops or kills an agent during a hold.
func (b *bed) testStalled(t *testing.T) {
	defer b.work.start()()
	await(b.cut)
	// stall calls fn while an agent is stopped in a hold, and then takes the agent's place.
	stall := func(limit time.Duration, fn func(agent *os.Process)) {
		check(b.Close())
		sh("dd if=/dev/urandom of=/mnt/once bs=64k count=1 conv=fsync") // No later write hides the loss of these blocks.
		b.work.advance(ring)
		cmd := child("/bin/tests", "agent", append([]string{limit.String(), b.since}, b.devices...)...)
		id := must(os.Create("/tmp/id"))
		defer id.Close()
		cmd.Stdout = id
		check(cmd.Start())
		check(unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WSTOPPED, nil))
		fn(cmd.Process)
		if err := cmd.Wait(); cmd.ProcessState.Exited() {
			check(err)
			b.since = string(must(os.ReadFile(id.Name())))
		}
		b.Tracker = must(track.Open(pinDir))
		b.machine = newMachine(b, b.disks)
	}
	resumes := func(what string) {
		start := time.Now()
		b.work.advance(2)
		t.Logf("%s: writes resumed after %v", what, time.Since(start).Round(time.Millisecond))
	}
	staysHeld := func(what string) {
		before := b.work.finished.Load()
		time.Sleep(time.Second)
		if b.work.finished.Load() > before+1 {
			t.Errorf("%s: the writes are not held", what)
		}
	}
	nothingLost := func() {
		if n := b.frozenDifference(t); n != 0 {
			t.Errorf("%d blocks are lost", n)
		}
	}

	stall(3*time.Second, func(agent *os.Process) {
		resumes("stopped agent with a limit of 3s")
		b.work.advance(ring)
		check(agent.Signal(unix.SIGCONT))
	})
	nothingLost()

	// This limit is later than the test's timeout, so only the agent's death can end the hold.
	stall(2*time.Hour, func(agent *os.Process) {
		staysHeld("before the kill")
		check(agent.Kill())
		resumes("killed agent")
	})
	nothingLost()

	stall(2*time.Hour, func(agent *os.Process) {
		holder := must(strconv.Atoi(sh(fmt.Sprintf("cat /proc/%d/task/*/children", agent.Pid))))
		check(errors.Join(unix.Kill(holder, unix.SIGKILL), agent.Kill()))
		staysHeld("control without the separate process")
		check(hold.New(memoryDir).Close())
		resumes("next agent, after both processes were killed")
	})
	b.machine.Tracker = forgetful{b}
	n := b.frozenDifference(t)
	t.Logf("control without retained blocks: %d lost", n)
	if n == 0 {
		t.Fail()
	}
}

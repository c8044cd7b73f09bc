package hold

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const limit = 5 * time.Second

// bed is a Holder, its process and a kernel. Each disk is one target, whose name selects its behaviour.
type bed struct {
	*testing.T
	*Holder
	terminate context.CancelFunc
	unblock   chan struct{} // lets the hold of "slow" finish
	flushTime time.Duration // of "dirty"

	mu   sync.Mutex
	held map[string]bool
}

type fakeControl struct {
	*bed
	name string
}

func (c fakeControl) Close() error { return nil }

func (c fakeControl) flush() {
	if c.name == "dirty" {
		time.Sleep(c.flushTime)
	}
}

func (c fakeControl) hold() (bool, error) {
	if _, err := os.Stat(c.records.path(target{kindVolume, c.name})); err != nil {
		c.Error("held without a record:", err)
	}
	switch c.name {
	case "slow":
		<-c.unblock
	case "broken":
		return false, errors.New("I/O error")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.held[c.name]
	c.held[c.name] = true
	return !was, nil
}

func (c fakeControl) release() error {
	if c.name == "stuck" {
		return errors.New("I/O error")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.held, c.name)
	return nil
}

func withBed(t *testing.T, test func(*bed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bed{T: t, held: map[string]bool{}, unblock: make(chan struct{})}
		r := newRecords(t.TempDir(), func(t target) (control, error) { return fakeControl{b, t.number}, nil })
		p := process{r, func(_ Mode, disks []string) (targets []target, _ error) {
			time.Sleep(2 * limit) // preparations do not count against the limit
			for _, name := range disks {
				targets = append(targets, target{kindVolume, name})
			}
			return targets, nil
		}}
		var ctx context.Context
		ctx, b.terminate = context.WithCancel(t.Context())
		b.Holder = newHolder(r, func() (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				p.serve(ctx, theirs)
			}()
			return ours, nil
		})
		test(b)
		b.Close()
		time.Sleep(time.Minute)
	})
}

func (b *bed) mustHold(disks ...string) func() error {
	b.Helper()
	release, err := b.Hold(b.Context(), Pause, disks, limit)
	b.expectError(err, nil)
	return release
}

func (b *bed) expectError(err, want error) {
	b.Helper()
	if !errors.Is(err, want) {
		b.Fatalf("got %v, want %v", err, want)
	}
}

func (b *bed) expectHeld(want string) {
	b.Helper()
	synctest.Wait()
	if got := strings.Join(slices.Sorted(maps.Keys(b.held)), " "); got != want {
		b.Fatalf("held: %q, want %q", got, want)
	}
}

func TestAnotherProgramsHoldStays(t *testing.T) {
	withBed(t, func(b *bed) {
		b.held["foreign"] = true
		for range 2 {
			release := b.mustHold("a", "foreign", "b")
			b.expectHeld("a b foreign")
			b.expectError(release(), nil)
			b.expectHeld("foreign")
		}
	})
}

func TestLimitEndsAHold(t *testing.T) {
	withBed(t, func(b *bed) {
		release := b.mustHold("a")
		time.Sleep(limit)
		b.expectHeld("")
		b.expectError(release(), ErrExpired)
		b.expectError(b.mustHold("a")(), nil)
	})
}

func TestBlockedTargetDoesNotDelayTheOthers(t *testing.T) {
	withBed(t, func(b *bed) {
		_, err := b.Hold(b.Context(), Freeze, []string{"a", "slow", "stuck"}, limit)
		b.expectError(err, ErrExpired)
		b.expectHeld("")
		close(b.unblock)
		b.expectHeld("")
	})
}

func TestEndOfTheAgentReleasesButSIGTERMDoesNot(t *testing.T) {
	withBed(t, func(b *bed) {
		release := b.mustHold("a")
		b.terminate()
		b.expectHeld("a")
		b.Close()
		b.expectHeld("")
		if release() == nil {
			b.Error("the early end was not reported")
		}
	})
}

func TestFailuresAreReported(t *testing.T) {
	withBed(t, func(b *bed) {
		if _, err := b.Hold(b.Context(), Pause, []string{"a", "broken"}, limit); err == nil {
			b.Fatal("a failed hold was not reported")
		}
		b.expectHeld("")
		if b.mustHold("stuck", "a")() == nil {
			b.Fatal("a failed release was not reported")
		}
		b.expectHeld("stuck")
		if _, err := b.Hold(b.Context(), Pause, nil, limit); err == nil {
			b.Fatal("a failed release was forgotten")
		}
	})
}

func TestNextHolderReleasesOnlyAfterAKill(t *testing.T) {
	withBed(t, func(b *bed) {
		kill, err := b.records.acquire()
		b.expectError(err, nil)
		b.held["foreign"] = true
		for _, name := range []string{"a", "foreign"} {
			_, _ = b.records.hold(handle{target{kindVolume, name}, fakeControl{b, name}})
		}
		newHolder(b.records, nil)
		b.expectHeld("a foreign")
		kill()
		newHolder(b.records, nil)
		b.expectHeld("foreign")
	})
}

func TestNoPauseWhileMuchIsUnflushed(t *testing.T) {
	withBed(t, func(b *bed) {
		b.flushTime = limit
		_, err := b.Hold(b.Context(), Pause, []string{"a", "dirty"}, limit)
		b.expectError(err, ErrUnflushed)
		b.expectHeld("")
		b.flushTime = limit / 10
		b.expectError(b.mustHold("a", "dirty")(), nil)
	})
}

func TestOverrunIsRecordedWithItsLength(t *testing.T) {
	withBed(t, func(b *bed) {
		release := b.mustHold("a")
		time.Sleep(2 * limit)
		if b.expectError(release(), ErrExpired); b.LastOverrun().Length != 0 {
			b.Error("a pause that ended at its limit has overrun")
		}
		_, err := b.Hold(b.Context(), Pause, []string{"slow"}, limit)
		b.expectError(err, ErrExpired)
		time.Sleep(2 * limit)
		close(b.unblock)
		b.expectHeld("")
		if o := b.LastOverrun(); o.Length != 3*limit || o.Limit != limit {
			b.Errorf("got %+v", o)
		}
	})
}

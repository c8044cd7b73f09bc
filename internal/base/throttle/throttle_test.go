package throttle

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for _, c := range []struct {
			what         string
			idle         time.Duration
			n, perSecond int64
			waits        time.Duration
		}{
			{"the first piece passes at once, however large", 0, 5000, 1000, 0},
			{"the next one waits for it", 0, 1000, 1000, 5 * time.Second},
			{"the time of the work itself counts", 400 * time.Millisecond, 1000, 1000, 600 * time.Millisecond},
			{"after a pause one piece passes", time.Hour, 1000, 1000, 0},
			{"and only one", 0, 1000, 4000, time.Second},
			{"another rate holds from its piece on", 0, 1000, 4000, 250 * time.Millisecond},
			{"no limit", 0, 1 << 40, 0, 0},
		} {
			time.Sleep(c.idle)
			began := time.Now()
			if err := l.Wait(t.Context(), c.n, c.perSecond); err != nil || time.Since(began) != c.waits {
				t.Errorf("%s: waited %s, want %s: %v", c.what, time.Since(began), c.waits, err)
			}
		}
	})
}

func TestWaitersShareTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var wg sync.WaitGroup
		began := time.Now()
		for range 10 {
			wg.Go(func() {
				if err := l.Wait(t.Context(), 1000, 1000); err != nil {
					t.Error(err)
				}
			})
		}
		if wg.Wait(); time.Since(began) != 9*time.Second {
			t.Errorf("the tenth piece passed after %s", time.Since(began))
		}
	})
}

func TestWaitEndsWithItsContext(t *testing.T) {
	cause := errors.New("the link is down")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	var l Limiter
	for _, turn := range []string{"now", "in an hour"} {
		if err := l.Wait(ctx, 3600, 1); !errors.Is(err, cause) {
			t.Errorf("a piece whose turn is %s: %v", turn, err)
		}
	}
}

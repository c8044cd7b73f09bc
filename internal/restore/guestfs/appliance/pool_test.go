package appliance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestMissingLibguestfsNamesThePackage(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := Check("XFS"); !errors.Is(err, ErrNotInstalled) || !strings.Contains(err.Error(), "install libguestfs-tools") {
		t.Fatal(err)
	}
}

// The appliances of this test never boot: their points finish opening only when they are stopped.
func TestPoolClosesPoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(slog.New(slog.DiscardHandler))
		defer p.Close()
		var points atomic.Int32
		open := func(ctx context.Context) (Point, error) {
			points.Add(1)
			<-ctx.Done()
			return Point{Volumes: make([]Volume, maxVolumes+1), Close: func() { points.Add(-1) }}, nil
		}
		acquire := func(key string) *Appliance {
			t.Helper()
			a, err := p.Acquire(key, open)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		expect := func(when string, after time.Duration, want int32) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := points.Load(); got != want {
				t.Fatalf("%s: %d points are open, want %d", when, got, want)
			}
		}

		acquire("a").Release()
		expect("shortly after use", idleTimeout-time.Second, 1)
		a := acquire("a")
		expect("in use again", 2*idleTimeout, 1)
		a.Release()
		expect("idle", idleTimeout, 0)

		acquire("").Release()
		expect("a private appliance after use", 0, 0)

		a = acquire("a")
		acquire("a").retire()
		a.Release()
		expect("retired, with one user left", 0, 1)
		b := acquire("a")
		a.Release()
		expect("retired and replaced", 0, 1)
		expect("in use for too long", maxLifetime, 0)
		b.Release()

		for i := range maxAppliances {
			a = acquire(fmt.Sprint(i))
		}
		if _, err := p.Acquire("more", open); !errors.Is(err, redoubt.ErrUnavailable) {
			t.Fatalf("a full pool returned %v", err)
		}
		a.Release()
		acquire("more")
		expect("after an eviction", 0, maxAppliances)
		p.Close()
		expect("after the shutdown", 0, 0)
	})
}

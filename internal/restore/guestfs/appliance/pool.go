package appliance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// An appliance takes a gigabyte of memory, and keeps its recovery point from being pruned.
const (
	maxAppliances = 3
	idleTimeout   = 5 * time.Minute
	maxLifetime   = 12 * time.Hour
)

// Pool keeps the appliances of a node. It may be used concurrently.
type Pool struct {
	logger  *slog.Logger
	emulate atomic.Bool // KVM must not be used
	running sync.WaitGroup

	mu     sync.Mutex
	all    []*Appliance
	closed bool
}

// NewPool returns an empty pool.
func NewPool(logger *slog.Logger) *Pool {
	p := &Pool{logger: logger}
	p.emulate.Store(strings.Contains(os.Getenv("LIBGUESTFS_BACKEND_SETTINGS"), "force_tcg"))
	return p
}

// Acquire returns the appliance for the point that key identifies, without waiting for it. If there is
// none, it starts one, which calls open. With an empty key the appliance is private: it is never
// shared, so that what one point did to it cannot affect the files that are restored from another.
// The caller must call Release.
func (p *Pool) Acquire(key string, open func(context.Context) (Point, error)) (*Appliance, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	// A failed start is kept until someone has seen its error, or a polling client would never see it.
	p.all = slices.DeleteFunc(p.all, func(a *Appliance) bool { return a.ctx.Err() != nil && (a.isReady() || a.failed.Load()) })
	if i := slices.IndexFunc(p.all, func(a *Appliance) bool { return key != "" && a.key == key }); i >= 0 {
		p.all[i].users++
		return p.all[i], nil
	}
	if len(p.all) >= maxAppliances && !p.evict() {
		return nil, &redoubt.Error{Op: "start libguestfs", Err: fmt.Errorf("this node is already reading %d recovery points with libguestfs, which is its limit: %w", maxAppliances, redoubt.ErrUnavailable),
			Hint: "try again later, or use another node"}
	}
	a := &Appliance{pool: p, key: key, users: 1, ready: make(chan struct{}), calls: make(chan call)}
	a.ctx, a.stop = context.WithCancelCause(context.Background())
	a.setPhase("building the libguestfs appliance")
	p.all = append(p.all, a)
	p.running.Go(func() {
		tooOld := time.AfterFunc(maxLifetime, func() {
			a.stop(fmt.Errorf("libguestfs has reached its time limit of %s: %w", maxLifetime, redoubt.ErrUnavailable))
		})
		defer tooOld.Stop()
		a.stop(a.run(open))
		if err := context.Cause(a.ctx); !errors.Is(err, errClosed) {
			p.logger.Warn("libguestfs has stopped", "error", err)
		}
	})
	return a, nil
}

// evict stops the appliance that has been idle for the longest time, and reports whether there was one.
func (p *Pool) evict() bool {
	var oldest *Appliance
	for _, a := range p.all {
		if a.users == 0 && (oldest == nil || a.lastUsed.Before(oldest.lastUsed)) {
			oldest = a
		}
	}
	if oldest != nil {
		p.remove(oldest)
	}
	return oldest != nil
}

func (p *Pool) remove(a *Appliance) {
	a.stop(errClosed)
	p.all = slices.DeleteFunc(p.all, func(b *Appliance) bool { return a == b })
}

// Release ends one use of the appliance.
func (a *Appliance) Release() {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	a.users--
	a.lastUsed = time.Now()
	switch {
	case a.users > 0:
	case a.key == "":
		p.remove(a)
	case a.idle != nil:
		a.idle.Reset(idleTimeout)
	default:
		a.idle = time.AfterFunc(idleTimeout, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			if a.users == 0 {
				p.remove(a)
			}
		})
	}
}

// retire keeps the appliance from getting new users, and makes it stop with the last one.
func (a *Appliance) retire() {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.key = ""
}

// Close stops all appliances, and waits until they have closed their points.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	for len(p.all) > 0 {
		p.remove(p.all[0])
	}
	p.mu.Unlock()
	p.running.Wait()
}

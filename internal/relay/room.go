package relay

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/ship"
)

// usage is what one host takes, or all of them.
type usage struct {
	accounts int
	used     int64 // bytes of spools
	reserved int64 // bytes of deltas that are on their way in
}

const (
	// hostShare is how many times what it leaves free a host may take: one host gets seven eighths
	// of the room, twenty 99 %, and one that takes less than the others is stopped after them.
	hostShare = 7
	// hostMemory bounds what is reserved for one host.
	hostMemory = 2 * ship.MaxDeltaSize
	// maxHeadroom bounds the twentieth of the file system that is left to others.
	maxHeadroom = 4 << 30
)

// fileSize returns the unit in which room comes back, and in which damage takes it.
func (r *Relay) fileSize() int64 { return min(cmp.Or(r.o.Room, math.MaxInt64)/64, 32<<20) }

// spare returns the bytes that the file system can spare. If it does not say, writes find out.
func (r *Relay) spare() int64 {
	free, size, err := r.o.Space(r.o.Dir)
	if err != nil {
		return 1 << 50
	}
	return max(0, int64(free)-int64(min(size/20, maxHeadroom)))
}

// short reports whether a host waits for room, or soon would.
func (r *Relay) short() bool {
	spare := r.spare()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.accounts {
		if a.state.full {
			return true
		}
	}
	return r.total.used > r.room(spare)/4*3
}

// room returns the bytes that all spools may have. Like usable, fits and recount it is called
// under the lock.
func (r *Relay) room(spare int64) int64 {
	return min(cmp.Or(r.o.Room, math.MaxInt64), r.total.used+spare)
}

// usable returns by how many bytes the spools can grow, in their present proportions, until the
// first host waits.
func (r *Relay) usable(spare int64) float64 {
	var most int64
	for _, u := range r.hosts {
		most = max(most, u.used)
	}
	used := float64(max(1, r.total.used))
	return float64(r.room(spare))*hostShare/(hostShare+float64(most)/used) - used
}

func (a *account) fits(size, spare int64) bool {
	all, own := a.r.total.used+a.r.total.reserved, a.usage.used+a.usage.reserved
	left := a.r.room(spare) - all - size
	switch {
	case all == 0: // a delta that is larger than the room passes alone
		return size <= spare
	case a.state.size == 0: // a group that is stuck does not stop the others of its host
		return own <= 2*hostShare*left
	}
	return own+size <= hostShare*left
}

// recount brings the usage up to date.
func (a *account) recount() {
	grown := a.spool.Size() - a.state.size
	a.state.size += grown
	a.usage.used += grown
	a.r.total.used += grown
}

// reserve waits for room and memory for a delta.
func (a *account) reserve(ctx context.Context, size int64) error {
	for {
		var fits, granted bool
		var freed bell.Bell
		spare := a.r.spare()
		a.r.locked(func() {
			fits = a.fits(size, spare)
			if granted = fits && a.usage.reserved+size <= hostMemory; granted {
				a.usage.reserved += size
				a.r.total.reserved += size
				return
			}
			if a.r.freed == nil {
				a.r.freed = make(chan struct{})
			}
			freed = a.r.freed
		})
		if a.setFull(!fits); granted {
			return nil
		}
		if !freed.Wait(ctx, nil) {
			return context.Cause(ctx)
		}
	}
}

// release ends a reservation.
func (a *account) release(size int64) {
	a.r.locked(func() {
		if a.usage.reserved > hostMemory-ship.MaxDeltaSize { // another delta may wait for memory
			a.r.wake()
		}
		a.usage.reserved -= size
		a.r.total.reserved -= size
		a.recount()
	})
}

// wake has all who wait for room look again. It is called under the lock.
func (r *Relay) wake() {
	if r.freed != nil {
		close(r.freed)
		r.freed = nil
	}
}

func (a *account) setFull(full bool) {
	if a.snapshot().full == full {
		return
	}
	if a.change(func(s *state) { s.full = full }); full {
		a.r.untidy.Ring()
		a.warn("the relay is full; writes wait in the host's journal", &redoubt.Error{Op: "store writes in", Object: a.r.o.Dir,
			Err: fmt.Errorf("the relay has no free space: %w", redoubt.ErrUnavailable), Hint: "restore the link to the secondary site, raise relay.room, or free space on the file system"})
	}
}

package source

import (
	"cmp"
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/ship"
)

// LinkConfig says how a group uses the link. The zero value: at once, without a limit.
type LinkConfig struct {
	Limit  throttle.Schedule
	CopyAt time.Time // the first copy waits until then
	Seed   bool      // the first copy waits for a seed
	// CoalesceAfter is the lag from which overwritten blocks may be left out; 0: never.
	CoalesceAfter time.Duration
}

// SharedLink is a host's share of a limit that holds for several hosts together. It is
// called concurrently.
type SharedLink interface {
	// Join says that the secondary has such a limit for this host. It does not wait.
	Join()
	// Leave says that it has none. It does not wait.
	Leave()
	// Rate returns the bytes a second that all groups may ship now; 0: no limit.
	Rate() int64
	// Bucket is what they take these bytes from.
	Bucket() *throttle.Bucket
	// String names the limit for an operator.
	String() string
}

// limit paces a group's sender: by the group's own limit, and then by the host's share.
type limit struct {
	*core
	contact *contact
	bucket  *throttle.Bucket
}

// lifted reports whether a planned failover is under way. It knows no limit: below the
// rate of writes it would never catch up, and clients wait for its last bytes.
func (l *limit) lifted() bool {
	w := l.contact.heard().welcome
	return w != nil && w.Job != nil && w.Job.Step != "resume"
}

func (l *limit) own() int64 {
	if l.lifted() {
		return 0
	}
	return l.settings().Link.Limit.At(l.host.Now())
}

func (l *limit) shared() int64 {
	if l.host.Link == nil || l.lifted() || l.contact.deposits() { // a relay has a share of its own
		return 0
	}
	return l.host.Link.Rate()
}

// Rate implements ship.Pacer.
func (l *limit) Rate() int64 {
	own, shared := l.own(), l.shared()
	if shared == 0 {
		return own
	}
	shared = max(1, shared/int64(max(1, l.host.Link.Bucket().Use().Takers)))
	return min(cmp.Or(own, shared), shared)
}

// Wait implements ship.Pacer.
func (l *limit) Wait(ctx context.Context, n int64) error {
	if err := l.bucket.Take(ctx, n, l.own); err != nil || l.host.Link == nil {
		return err
	}
	return l.host.Link.Bucket().Take(ctx, n, l.shared)
}

// holding names the limit that holds writes back at present, if one does.
func (l *limit) holding() string {
	waits := func(b *throttle.Bucket) bool {
		return time.Since(b.Use().Waited) < 2*time.Second && l.shipped() < l.journal.Head().LSN
	}
	switch {
	case l.own() > 0 && waits(l.bucket):
		return "the group's link.limit of " + throttle.Format(l.own())
	case l.shared() > 0 && waits(l.host.Link.Bucket()):
		return l.host.Link.String()
	}
	return l.contact.heldAtRelay()
}

// delays says why the group ships less than it could.
func (g *Group) delays() ship.Delays {
	return ship.Delays{FirstCopy: g.copy.waitsFor(), Limit: g.contact.limit.holding(), Adding: uint32(len(g.authority.identity().Joining)), Scan: g.kind.backlog().scan}
}

// lead returns how many bytes a copier may be ahead of the acknowledgements. Writes queue
// behind them, so under a limit they are those of a few seconds.
func (c *copier) lead() uint64 {
	if rate := uint64(c.contact.limit.Rate()); rate > 0 {
		return min(c.host.room.share(), max(4*rate, 4*copyExtent))
	}
	if c.contact.heldAtRelay() != "" {
		return copyAheadLeast
	}
	return c.host.room.share()
}

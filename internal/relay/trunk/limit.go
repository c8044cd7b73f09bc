package trunk

import (
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/throttle"
)

// burst is how much idle time the relay's limit saves up, for a writer that wakes late.
const burst = 200 * time.Millisecond

// bill counts n bytes against the limits. They are paid for afterwards: what a piece costs is
// known only when it is packed, at its turn. The caller holds the lock.
func (s *session) bill(l *Lane, n int64) {
	l.owed += n
	if rate := s.t.limit(); rate > 0 {
		now := time.Now()
		s.paid = now.Add(max(s.paid.Sub(now), -burst) + time.Duration(n)*time.Second/time.Duration(rate))
	}
}

// pay waits for the group's own limit, and then for its host's share.
func (l *Lane) pay() error {
	var n int64
	l.s.t.locked(func() { n, l.owed = l.owed, 0 })
	if err := l.bucket.Take(l.ctx, n, l.ownRate); err != nil || l.share() == nil {
		return err
	}
	return l.share().Bucket().Take(l.ctx, n, l.sharedRate)
}

func (l *Lane) ownRate() int64 {
	if t := l.route.Terms(); !t.Urgent {
		return t.Rate
	}
	return 0
}

func (l *Lane) sharedRate() int64 {
	if s := l.share(); s != nil && !l.route.Terms().Urgent {
		return s.Rate()
	}
	return 0
}

func (l *Lane) share() (s Share) {
	l.s.t.locked(func() { s = l.host.loan.share })
	return s
}

// pieceSize returns what passes the link and the limits in a twentieth of a second, within bounds.
func (l *Lane) pieceSize() int {
	var n int64
	l.s.t.locked(func() {
		rate, _ := l.s.flow.Rate()
		n = min(max(int64(rate)/20, usualPiece), maxPiece)
	})
	for _, rate := range []int64{l.ownRate(), l.sharedRate(), l.s.t.limit()} {
		if rate > 0 {
			n = min(n, max(rate/20, 2*blockSize))
		}
	}
	return int(n)
}

func (l *Lane) heldBy() string {
	waits := func(b *throttle.Bucket) bool { return time.Since(b.Use().Waited) < 2*time.Second }
	var behind, queued bool
	l.s.t.locked(func() { behind, queued = l.held > 0, l.queued > 0 && !l.urgent && time.Since(l.s.paid) < burst/2 })
	switch {
	case !behind:
	case l.ownRate() > 0 && waits(l.bucket):
		return "the group's link.limit of " + throttle.Format(l.ownRate())
	case l.sharedRate() > 0 && waits(l.share().Bucket()):
		return l.share().String()
	case queued:
		return "the relay's limit of " + throttle.Format(l.s.t.limit())
	}
	return ""
}

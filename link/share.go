package link

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Call asks the secondary site; see rpc.Any.
type Call func(ctx context.Context, method string, question, answer any) error

// Share is a host's part of its site's limit. It stores nothing: the secondary says that
// there is a limit before a stream begins, and without a loan nothing passes. Its methods
// may be called concurrently.
type Share struct {
	call   Call
	bucket *throttle.Bucket
	wake   bell.Bell // rung by Join

	mu       sync.Mutex
	joined   bool
	grant    grant // the last one
	schedule throttle.Schedule
	until    time.Time
}

// NewShare returns that of a host under no limit, which asks nothing before Join.
func NewShare(call Call) *Share {
	return &Share{call: call, bucket: throttle.NewBucket(), wake: bell.New()}
}

// Join says that the secondary has a limit for this host.
func (s *Share) Join() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joined = true
	s.wake.Ring()
}

// Leave says that the secondary takes a stream under no limit; it may be of a version that
// answers no claim. If that is old news, the next renewal puts it right.
func (s *Share) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joined = false
}

// Bucket is what the host's senders take their bytes from.
func (s *Share) Bucket() *throttle.Bucket { return s.bucket }

// Rate returns the bytes a second that the host may ship now: 0 for no limit, 1 without a loan.
func (s *Share) Rate() int64 {
	c, limit, limited := s.held()
	if !limited {
		return 0
	}
	return max(1, int64(c.Holds*float64(limit)))
}

// String names the limit and this host's share.
func (s *Share) String() string {
	c, limit, _ := s.held()
	if c.Holds == 0 {
		return "the site's shared bandwidth limit (this host has not been assigned its share yet)"
	}
	return fmt.Sprintf("the bandwidth limit of link %s (%s), of which this host's share is %.0f %%", c.Link, throttle.Format(limit), 100*c.Holds)
}

// held returns what the host holds now, and of how many bytes a second, if that is known.
func (s *Share) held() (c claim, limit int64, limited bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.until) {
		c.Link, c.Holds = s.grant.Link, s.grant.Share
	}
	limit = s.schedule.At(now)
	return c, limit, s.joined && (limit > 0 || s.grant.Link == "")
}

// Run renews the share whenever the host is under a limit, until ctx is done.
func (s *Share) Run(ctx context.Context) {
	for s.wake.Wait(ctx, nil) {
		for wants := 1.0; ctx.Err() == nil && s.renew(ctx, wants); {
			wants = s.measure(ctx)
		}
	}
}

// measure watches the senders until the next renewal and returns the share that they want: a
// little more than they have used, and several times as much if that was all they had.
func (s *Share) measure(ctx context.Context) float64 {
	c, limit, _ := s.held()
	before, began := s.bucket.Use(), time.Now()
	if uptime.Sleep(ctx, renewEvery) != nil || limit == 0 {
		return 0
	}
	after := s.bucket.Use()
	used := float64(after.Taken-before.Taken) / time.Since(began).Seconds() / float64(limit)
	if after.Waited.After(began) && (used >= 0.95*c.Holds || after.Busy-before.Busy >= time.Since(began)*9/10) {
		return min(1, 4*c.Holds+0.05)
	}
	return min(1, 1.15*used)
}

// renew asks for a share, and reports whether the host is still under a limit. One that
// shrinks is confirmed at once: another host waits for the rest.
func (s *Share) renew(ctx context.Context, wants float64) bool {
	for range 2 {
		select {
		case <-s.wake:
		default:
		}
		c, _, _ := s.held()
		c.Wants = wants
		asked := time.Now()
		var g grant
		if s.call(ctx, methodClaim, c, &g) != nil || s.keep(g, asked) != nil {
			break // the loan runs out, and the status of the groups says so
		}
		if g.Link == "" || g.Share > 0.95*c.Holds || c.Holds == 0 {
			return g.Link != ""
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.joined
}

// keep puts a grant in force. It counts from before the question.
func (s *Share) keep(g grant, asked time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.Schedule != s.grant.Schedule {
		schedule, err := config.ParseLimit(g.Schedule)
		if err != nil {
			return err
		}
		s.schedule = schedule
	}
	s.grant, s.until, s.joined = g, asked.Add(loanTime), g.Link != "" || len(s.wake) > 0
	return nil
}

package reporting

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// Method is the call by which a daemon sends its Report to a node.
const Method = "health.report"

const (
	// SilenceLimit is how long a daemon may be out of contact, as during a restart.
	SilenceLimit = 30 * time.Second

	confirmAfter = 3 * time.Second
	refreshEvery = 7 * time.Second // while nothing changes
)

// Interval returns the time between two assessments of so many groups. A large site must stay idle too.
func Interval(groups int) time.Duration { return time.Duration(min(2+groups/100, 10)) * time.Second }

// A Report has the reasons that one daemon finds by itself.
type Report struct {
	Own    []health.Reason        `json:",omitempty"` // those that concern no single group
	Groups map[string]GroupReport `json:",omitempty"`
}

// A GroupReport has the reasons of one group.
type GroupReport struct{ Reasons []health.Reason }

// withoutHealthy returns the report as it is sent.
func (r Report) withoutHealthy() Report {
	r.Groups = maps.Clone(r.Groups)
	maps.DeleteFunc(r.Groups, func(_ string, g GroupReport) bool { return len(g.Reasons) == 0 })
	return r
}

// sameCodes ignores the texts, because many contain a figure that changes all the time.
func (r Report) sameCodes(other Report) bool {
	same := func(a, b health.Reason) bool { return a.Code == b.Code && a.Level == b.Level }
	return slices.EqualFunc(r.Own, other.Own, same) &&
		maps.EqualFunc(r.Groups, other.Groups, func(a, b GroupReport) bool { return slices.EqualFunc(a.Reasons, b.Reasons, same) })
}

// A Sender reports the health of a host, relay or runner. Its zero value is ready to use.
type Sender struct {
	mu      sync.Mutex
	reached time.Time
	err     error // of the last call
}

// Run sends what assess returns to the site until ctx is done.
func (s *Sender) Run(ctx context.Context, site rpc.CallFunc, assess func() Report) {
	s.record(nil)
	var last Report
	var sent, changed time.Time
	for wait := time.Duration(0); uptime.Sleep(ctx, wait) == nil; {
		all, now := assess(), time.Now()
		if r := all.withoutHealthy(); !r.sameCodes(last) {
			last, changed = r, now
		}
		// A change is repeated until the site has seen it last.
		if sent.Sub(changed) <= confirmAfter || now.Sub(sent) >= refreshEvery {
			err := site(ctx, Method, all.withoutHealthy(), &struct{}{})
			if s.record(err); err == nil || errors.Is(err, redoubt.ErrDenied) {
				sent = now
			}
		}
		wait = uptime.UntilTick(Interval(len(all.Groups)))
	}
}

func (s *Sender) record(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err = err; err == nil {
		s.reached = time.Now()
	}
}

// Unreachable returns why no node has accepted a report for SilenceLimit, or nil if one has.
func (s *Sender) Unreachable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.reached) < SilenceLimit {
		return nil
	}
	return s.err
}

package service

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/report"
)

const (
	lagSample  = report.Interval
	lagSteps   = 136 // of lagLongest: a day
	lagLongest = 128 * lagSample
	lagUnknown = -1
)

// lags keeps the replication lag of each group over the last day, in memory: a restart
// begins anew. Steps are short at first, and are joined in pairs whenever there are too many.
type lags struct {
	mu     sync.Mutex
	step   time.Duration
	steps  int                  // begun so far
	groups map[string][]float32 // all of one length; the last value is of the step under way
}

func newLags() *lags { return &lags{step: lagSample} }

// record notes the lag of all groups that there are, at a time since the first call.
func (l *lags) record(since time.Duration, groups []*adminv1.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for time.Duration(l.steps)*l.step <= since {
		l.advance()
	}
	next := make(map[string][]float32, len(groups))
	for _, g := range groups {
		line := l.groups[g.Id]
		if line == nil {
			line = slices.Repeat([]float32{lagUnknown}, min(l.steps, lagSteps))
		}
		if rpo, _ := admin.RPO(g); rpo != nil {
			last := &line[len(line)-1]
			*last = max(*last, float32(*rpo))
		}
		next[g.Id] = line
	}
	l.groups = next
}

// advance begins the next step.
func (l *lags) advance() {
	join := l.steps == lagSteps && l.step < lagLongest
	if join {
		l.step, l.steps = 2*l.step, l.steps/2
	}
	for id, line := range l.groups {
		if join {
			for i := range l.steps {
				line[i] = max(line[2*i], line[2*i+1])
			}
			line = line[:l.steps]
		} else if len(line) == lagSteps {
			line = slices.Delete(line, 0, 1)
		}
		l.groups[id] = append(line, lagUnknown)
	}
	l.steps++
}

// GetLagHistory returns what was recorded. A group of which nothing was is left out.
func (l *lags) GetLagHistory(_ context.Context, r *adminv1.GetLagHistoryRequest) (*adminv1.GetLagHistoryResponse, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(r.GetGroups())))
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(ids) == 0 {
		ids = slices.Sorted(maps.Keys(l.groups))
	}
	out := &adminv1.GetLagHistoryResponse{Now: timestamppb.Now(), StepSeconds: uint32(l.step.Seconds())}
	for _, id := range ids {
		if line, ok := l.groups[id]; ok {
			out.Groups = append(out.Groups, &adminv1.LagHistory{Group: id, LagSeconds: slices.Clone(line)})
		}
	}
	return out, nil
}

// Observe samples the groups for the lag history and the weekly report until ctx is done, and then
// ends the streams of WatchSite. It is called once.
func (s *Service) Observe(ctx context.Context) {
	defer s.watch.end()
	if s.router.target == nil {
		return
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() { s.reporter.Run(ctx) })
	start := time.Now()
	for range uptime.NowAndEvery(ctx, lagSample) {
		groups := s.status.secondary.groups("")
		s.lags.record(time.Since(start), groups)
		s.reporter.Record(groups)
	}
}

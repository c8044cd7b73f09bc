package report

import (
	"context"
	"slices"
	"sync"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// maxMinutes bounds the minutes that a node holds while it cannot store them.
const maxMinutes = 3 * 60

// A minute is what this node observed in one minute of the clock.
type minute struct {
	start      time.Time
	leaderless bool // this node knew no leader, so it may have been cut off from hosts that were fine
	peak       interval
	summary
}

// due returns when a node stores the minute: after the end of its hour, and the later the worse
// this node's view was, so that the best view of each minute is stored.
func (m *minute) due(leader bool) time.Time {
	hour := m.start.Truncate(time.Hour).Add(time.Hour)
	switch {
	case m.leaderless || time.Duration(m.Observed)*time.Second < time.Minute-Interval:
		return hour.Add(4 * time.Minute)
	case !leader:
		return hour.Add(2 * time.Minute)
	}
	return hour
}

// recorder holds the minutes that this node has not yet found in the catalog.
type recorder struct {
	mu    sync.Mutex
	ended []*minute // never modified, so they can be read without the lock
	open  *minute   // nil before the first sample
}

func (r *recorder) record(now time.Time, hasLeader bool, groups []*adminv1.Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if start := now.Truncate(time.Minute); r.open == nil || !r.open.start.Equal(start) {
		if r.open != nil {
			r.ended = append(r.ended, r.open)
			r.ended = slices.Delete(r.ended, 0, max(0, len(r.ended)-maxMinutes))
		}
		r.open = &minute{start: start, peak: interval{Start: start.Unix()}}
	}
	r.open.leaderless = r.open.leaderless || !hasLeader
	r.open.Observed += sampleSeconds
	r.open.peak.add(interval{Stored: storedBytes(groups)})
	for _, g := range groups {
		if g.GetState() == states.Protected && g.GetLink() == nil {
			continue // this node has only just started, and knows nothing about the host yet
		}
		t := sample(g)
		r.open.group(g.GetId()).add(&t)
		if t.Measured > 0 {
			r.open.peak.add(interval{Group: g.GetId(), Lag: t.WorstLag})
		}
	}
}

// all returns the minutes, with a copy of the one that has not ended.
func (r *recorder) all() []*minute {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		return nil
	}
	open := &minute{start: r.open.start, peak: r.open.peak}
	open.add(&r.open.summary)
	return append(slices.Clone(r.ended), open)
}

// store adds the chosen minutes that have ended to the summaries of their days, and forgets them.
func (r *recorder) store(ctx context.Context, cluster Cluster, chosen func(*minute) bool) error {
	r.mu.Lock()
	minutes := slices.DeleteFunc(slices.Clone(r.ended), func(m *minute) bool { return !chosen(m) })
	r.mu.Unlock()
	if len(minutes) == 0 {
		return nil
	}
	if err := cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return additions(c, minutes) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = slices.DeleteFunc(r.ended, func(m *minute) bool { return slices.Contains(minutes, m) })
	return nil
}

// additions returns the documents that add the minutes which the catalog lacks.
func additions(c *catalog.Catalog, minutes []*minute) (docs []catalog.Document, _ error) {
	stored, dates := storedDays(c.Documents(dayTable.Kind)), map[string]bool{}
	for _, m := range minutes {
		dates[dateOf(m.start)] = true
	}
	for date := range dates {
		d, err := stored.read(date)
		if err != nil {
			return nil, err
		}
		added := d.include(date, minutes)
		if len(added) == 0 {
			continue
		}
		parts, err := stored.write(date, d)
		if err != nil {
			return nil, err
		}
		earlier, err := intervalTable.Value(c, date)
		if err != nil {
			return nil, err
		}
		intervals, err := intervalTable.Put(c, date, new(merge(append(earlier, added...))))
		if err != nil {
			return nil, err
		}
		docs = slices.Concat(docs, parts, intervals)
	}
	if len(docs) == 0 {
		return nil, nil
	}
	expired := append(stored.expired(), storedDays(c.Documents(intervalTable.Kind)).expired()...)
	return append(docs, slices.DeleteFunc(expired, func(d catalog.Document) bool { return dates[dateOfPart(d)] })...), nil
}

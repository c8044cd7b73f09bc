package thin

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Forecast says whether the nodes have room for the history that a policy asks for.
type Forecast struct {
	Free  uint64  // bytes that the nodes' file systems have left, all together; 0 if one is full
	Rate  float64 // bytes a day by which the group's history grows at present; 0: it is full, or too short to tell
	Needs uint64  // bytes more that the whole history will take; 0 with Rate 0
	// Short says that Free ends before the history reaches as far back as the
	// policy says; then End is when, Unix nanoseconds, and Reach how far back the
	// history reaches by then.
	Short bool
	End   int64
	Reach time.Duration
}

// band is a part of a policy's reach with what a day of it costs.
type band struct {
	from, to time.Duration // ages
	bytes    uint64        // stored now, without the first copy
	oldest   time.Duration // age of the oldest point in it; 0 if it holds nothing
}

// leastHistory is how much history a group needs before its growth is measured, unless a tenth of
// what its policy keeps is less.
const leastHistory = time.Hour

// young reports whether the history is too short to measure its growth. A short first band does not
// make minutes enough to predict months.
func young(bands []band) bool {
	var age time.Duration
	for _, b := range bands {
		age = max(age, b.oldest)
	}
	return age < leastHistory && age <= bands[len(bands)-1].to/10
}

// predict lets the history grow through the bands, from its present age on. A
// band that holds less than a tenth of what it will hold says nothing yet: it
// costs what the band before it costs.
func predict(bands []band, now int64, free uint64) Forecast {
	f := Forecast{Free: free}
	if young(bands) {
		return f
	}
	rate := 0.0 // bytes per nanosecond of age
	left := float64(free)
	clock := time.Duration(0)
	for i, b := range bands {
		width, covered := b.to-b.from, max(0, min(b.oldest, b.to)-b.from)
		passed := i+1 < len(bands) && bands[i+1].oldest > 0
		if passed && i == 0 {
			covered = width // even if little was written lately
		}
		if covered > width/10 || i == 0 && covered >= leastHistory {
			rate = float64(b.bytes) / float64(covered)
		}
		missing := width - covered
		if missing <= 0 || rate == 0 || passed {
			continue
		}
		if f.Rate == 0 {
			f.Rate = rate * float64(24*time.Hour)
		}
		need := rate * float64(missing)
		f.Needs += uint64(need)
		if !f.Short && need > left {
			fits := time.Duration(left / rate)
			f.Short, f.End, f.Reach = true, now+int64(clock+fits), b.from+covered+fits
		}
		left -= need
		clock += missing
	}
	return f
}

// forecast predicts the growth of one group under a policy.
func (th *Thinner) forecast(ctx context.Context, id redoubt.GroupID, policy timeline.Policy) (Forecast, error) {
	all, free, err := th.growths(ctx, id, &policy)
	if len(th.fullNodes()) > 0 { // The space of the others does not make up for it.
		free = 0
		share(all, free)
	}
	var f Forecast
	if i := slices.IndexFunc(all, func(g growth) bool { return g.id == id }); i >= 0 {
		f = all[i].forecast
	}
	f.Free = free
	return f, err
}

// growth is the history of one group, with its forecast.
type growth struct {
	id       redoubt.GroupID
	bands    []band
	now      int64
	forecast Forecast
}

// growths predicts the growth of all groups. The group id, if any, is taken to have the given policy.
func (th *Thinner) growths(ctx context.Context, id redoubt.GroupID, policy *timeline.Policy) (all []growth, free uint64, err error) {
	if free, err = th.freeBytes(ctx); err != nil {
		return nil, 0, err
	}
	for _, g := range th.o.Catalog.Groups() {
		r := th.o.Catalog.Retention(g.ID)
		if g.ID == id {
			r.Policy = *policy
		}
		if l, ok := th.o.Catalog.Lock(g.ID); ok {
			r.Policy = withLock(r.Policy, &l)
		}
		now := th.o.History.Clock(&g)
		ts, err := th.tiers(ctx, &g, &r, now)
		if err != nil {
			return nil, 0, err
		}
		all = append(all, growth{id: g.ID, bands: bandsOf(r.Policy, ts, now), now: now})
	}
	share(all, free)
	return all, free, nil
}

// share gives each group its forecast. The groups share the free space in proportion to their growth.
func share(all []growth, free uint64) {
	total := 0.0
	for i, g := range all {
		all[i].forecast = predict(g.bands, g.now, free)
		total += all[i].forecast.Rate
	}
	for i, g := range all {
		if total > 0 {
			all[i].forecast = predict(g.bands, g.now, uint64(float64(free)*(g.forecast.Rate/total)))
		}
	}
}

func bandsOf(p timeline.Policy, ts []Tier, now int64) []band {
	reach := []time.Duration{p.Every}
	for _, t := range p.Tiers {
		reach = append(reach, t.For)
	}
	var out []band
	from := time.Duration(0)
	for i, to := range reach {
		b := band{from: from, to: to, bytes: ts[i].Bytes - ts[i].copied}
		if ts[i].Oldest != 0 {
			b.oldest = max(1, time.Duration(now-ts[i].Oldest))
		}
		out, from = append(out, b), to
	}
	return out
}

// freeBytes adds up what the nodes that take shards have left.
func (th *Thinner) freeBytes(ctx context.Context) (sum uint64, err error) {
	if th.o.Peers.Up(th.o.Self) {
		if sum, err = th.o.Free(); err != nil {
			return 0, err
		}
	}
	for _, n := range th.o.Catalog.Nodes() {
		if n.ID == th.o.Self || !th.o.Peers.Up(n.ID) {
			continue
		}
		b, err := th.o.Peers.Read(ctx, n.ID, methodSpace, peers.Encode(struct{}{}))
		if err != nil {
			th.o.Logger.Warn("cannot get the free space of a node", "node", n.ID, "err", err)
			continue
		}
		var free uint64
		if _, err := peers.Decode(b, &free); err != nil {
			return 0, err
		}
		sum += free
	}
	return sum, nil
}

func (th *Thinner) serveSpace(context.Context, []byte) ([]byte, error) {
	free, err := th.o.Free()
	if err != nil {
		return nil, err
	}
	return peers.Encode(free), nil
}

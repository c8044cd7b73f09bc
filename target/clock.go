package target

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/history"
)

// skewSlack is how far two clocks may be apart before times are corrected.
const skewSlack = time.Second

// stamp gives a segment the times that the catalog orders it by. They are those
// of its writes by this side's clock: what the writer's clock is ahead, by its
// heartbeats, is taken away, and no write is of the future. They never fall. Where
// the writer's times do (its clock was ahead, and no node knew), the segment begins
// at the very time at which the one before it ends, by which history.Lifted finds
// it, and time goes on from there, a little slower, until it is caught up with: so
// retention finds as much time between two writes as there was. It is called with
// mu held.
func (st *stream) stamp(first, last int64) (int64, int64) {
	now := st.in.now().UnixNano()
	first, last = min(first-int64(st.ahead), now), min(last-int64(st.ahead), now)
	before, was := st.last, st.own
	st.own = last
	switch {
	case first > before:
	case before-first < int64(skewSlack): // clocks are corrected all the time
		first = before + 1
	default:
		first = before
		if was != 0 {
			last = max(last, before+max(0, last-was)/history.Haste*(history.Haste-1))
		}
	}
	st.last = max(first, last)
	return first, st.last
}

// measureSkew compares the writer's clock, which shows now, with this node's.
func (st *stream) measureSkew(now int64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if now == 0 {
		return
	}
	st.skew = time.Duration(now - st.in.now().UnixNano())
	if st.ahead = 0; st.skew > skewSlack {
		st.ahead = st.skew
	}
}

// From where on a clock is a reason to worry: heartbeats take a moment, too.
const (
	skewWarning = 10 * time.Second
	leadWarning = time.Minute
	// Less than that is caught up with within two days.
	retainWarning = 2 * time.Hour
)

// Clocks says what is wrong with the times of a group's writes: that its writer's
// clock differs from this site's, or that one was ahead when something was committed,
// so that the times of the writes after it are, too.
func (t *contactTable) Clocks(id redoubt.GroupID) (out []ship.Trouble) {
	g, ok := t.catalog.Group(id)
	if !ok {
		return nil
	}
	c := t.get(id)
	if skew := time.Duration(c.Skew); skew.Abs() >= skewWarning && c.fresh() {
		word := "ahead of"
		if skew < 0 {
			word = "behind"
		}
		out = append(out, AsTroubles(health.Clock.New(g.Writer, skew.Abs().Round(time.Second), word))...)
	}
	if lead := time.Duration(g.CommittedTime - t.now().UnixNano()); lead >= leadWarning {
		out = append(out, AsTroubles(health.FutureTimes.For(id, lead.Round(time.Second)))...)
	}
	if behind := time.Duration(t.history.ClockNow(&g) - t.history.Clock(&g)); g.State != catalog.StateUnprotected && behind >= retainWarning {
		out = append(out, AsTroubles(health.RetentionClock.For(id, behind.Round(time.Minute)))...)
	}
	return out
}

// Troubles returns the clock and quota problems that are reported to the writer.
func (st *stream) Troubles() []ship.Trouble {
	return append(st.in.contacts.Clocks(st.group), st.in.space.Share(st.group)...)
}

// AsTroubles converts health reasons and notices for sending to a host.
func AsTroubles(all ...health.Reason) (out []ship.Trouble) {
	for _, r := range all {
		out = append(out, ship.Trouble{Critical: r.Level == health.Critical, Notice: r.Level == health.Notice, Code: r.Code, Text: r.Text, Hint: r.Hint})
	}
	return out
}

package timeline

import (
	"cmp"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Claim is a point that stays whatever its age.
type Claim struct {
	Position redoubt.Position
	Reason   string // such as "hold audit-2026"
}

// Claims lists the points that pins, holds, bookmarks and the lock keep at the time now.
func (t *Timeline) Claims(p Policy, now int64) (out []Claim) {
	for _, pin := range t.Pins {
		if !pin.Over(now) {
			out = append(out, Claim{pin.Position, pin.Kind.String() + " " + pin.Name})
		}
	}
	for _, m := range t.Marks {
		if now-m.Time < int64(p.Bookmarks) {
			out = append(out, Claim{m.Position, "bookmark " + m.Name})
		}
	}
	for _, tier := range t.Lock {
		for _, k := range tier.Points {
			out = append(out, Claim{k.Position, LockReason})
		}
	}
	return out
}

// ProductionReason is why the point stays over which the secondary's production lies.
const ProductionReason = "production lies over it"

// Keep decides which points the policy leaves, of those that are older than it keeps
// every write: by epoch, rising.
func (t *Timeline) Keep(p Policy, now int64, w Times) (map[redoubt.Epoch][]Staying, error) {
	return t.keep(p, now, w, nil)
}

// keep may leave out settled points.
func (t *Timeline) keep(p Policy, now int64, w Times, u unsettled) (map[redoubt.Epoch][]Staying, error) {
	pinned, err := t.pinned(p, now, w, u)
	if err != nil {
		return nil, err
	}
	trunk, branches := t.Lines()
	lines := [][]redoubt.Stretch{trunk}
	for _, b := range branches {
		lines = append(lines, []redoubt.Stretch{b})
	}
	keep := map[redoubt.Epoch][]Staying{}
	for i, line := range lines {
		d, err := Review{Policy: p, Now: now, Branch: i > 0, Pinned: on(line, pinned), Path: siftedLine{t.Line(line, w), u}}.Decide()
		if err != nil {
			return nil, err
		}
		for _, k := range d.Keep {
			keep[k.Position.Epoch] = append(keep[k.Position.Epoch], k)
		}
	}
	if err := t.keepOverlayMarks(keep, now-int64(p.Every), w, u); err != nil {
		return nil, err
	}
	if err := t.keepThawRecords(keep, now-int64(p.Every), w, u); err != nil {
		return nil, err
	}
	for e := range keep {
		slices.SortFunc(keep[e], func(a, b Staying) int { return cmp.Compare(a.Position.LSN, b.Position.LSN) })
	}
	return keep, nil
}

// pinned lists what stays whatever its age, with the times. It leaves out settled points.
func (t *Timeline) pinned(p Policy, now int64, w Times, u unsettled) (out []Pinned, err error) {
	claims := t.Claims(p, now)
	for _, base := range []redoubt.Position{t.Production, t.Moved} {
		if !base.IsZero() {
			claims = append(claims, Claim{base, ProductionReason})
		}
	}
	for _, c := range claims {
		if _, settled := u.run(t, c.Position); settled {
			continue
		}
		at, terr := t.TimeOf(c.Position, w)
		if err = errors.Join(err, terr); t.Tracks.Has(c.Position) && terr == nil {
			out = append(out, Pinned{Point: Point{Position: c.Position, Time: at}, Reason: c.Reason})
		}
	}
	return out, err
}

// on returns the points that lie on the line.
func on(line []redoubt.Stretch, ps []Pinned) (out []Pinned) {
	for _, p := range ps {
		if slices.ContainsFunc(line, func(st redoubt.Stretch) bool {
			return st.Epoch == p.Position.Epoch && p.Position.LSN > st.From && p.Position.LSN <= st.To
		}) {
			out = append(out, p)
		}
	}
	return out
}

// Aged returns the point p, of the time at, as a policy sees it: followed by the next
// point on the history that leads to the newest one if p is on it, or else in p's
// epoch. timeOf tells the time of a write above the horizon, if it is stored.
func (t *Timeline) Aged(p redoubt.Position, at int64, timeOf func(redoubt.Position) (int64, bool)) Aged {
	a := Aged{Time: at}
	path := t.Lineage.Path(t.Committed)
	i := slices.IndexFunc(path, func(st redoubt.Stretch) bool { return st.Epoch == p.Epoch && p.LSN <= st.To })
	_, to, _ := t.epoch(p.Epoch)
	if i >= 0 {
		a.Trunk, to = true, path[i].To
	}
	next, ok := t.first(redoubt.Stretch{Epoch: p.Epoch, From: p.LSN, To: to}, timeOf)
	for i--; i >= 0 && !ok; i-- {
		next, ok = t.first(path[i], timeOf)
	}
	a.Next, a.Last = next, !ok
	return a
}

// first returns the time of the first point of the stretch.
func (t *Timeline) first(st redoubt.Stretch, timeOf func(redoubt.Position) (int64, bool)) (int64, bool) {
	track := t.Tracks.Of(st.Epoch)
	p := redoubt.Position{Epoch: st.Epoch, LSN: track.Next(st.From + 1)}
	for gap, in := t.Hidden(p); in; gap, in = t.Hidden(p) {
		if gap.Open() {
			return 0, false
		}
		p.LSN = track.Next(gap.Whole)
	}
	if p.LSN > st.To {
		return 0, false
	}
	if i, ok := track.Find(p.LSN); ok && p.LSN < track.Horizon {
		return track.Points[i].Time, true
	}
	return timeOf(p)
}

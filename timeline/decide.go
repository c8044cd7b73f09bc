package timeline

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Path gives the points of one line of history, whose times never fall.
type Path interface {
	// Before returns the last point whose time is less than t; ok is false if
	// there is none.
	Before(t int64) (p Point, ok bool, err error)
}

// Review is what a decision about one line of history depends on. Points are
// asked for by time, never listed: it costs as much as there are points to keep,
// however many there are to drop.
type Review struct {
	Policy Policy
	Path   Path
	// Branch: the path is what a failover left behind. Its last point has no
	// claim to stay.
	Branch bool
	// Pinned are points of the path that stay anyway, with the reason.
	Pinned []Pinned
	Now    int64 // Unix nanoseconds
}

// Pinned is a point that stays whatever its age.
type Pinned struct {
	Point
	Reason string // such as "hold audit-2026"
}

// Staying is a point that stays, and why.
type Staying struct {
	Point
	Reasons []string
}

// Decision is what becomes of a path. Every write whose time is Dense or later
// stays, and of the older ones those in Keep, oldest first. All others go.
type Decision struct {
	Dense int64
	Keep  []Staying
}

// Decide looks at the points that can have a claim, and keeps those to which
// Policy.Claims finds one, the newest point, and what is pinned.
func (r Review) Decide() (Decision, error) {
	if err := r.Policy.Validate(); err != nil {
		return Decision{}, err
	}
	d := Decision{Dense: r.Now - int64(r.Policy.Every)}
	seen, err := r.candidates(d.Dense)
	if err != nil {
		return Decision{}, err
	}
	stay := map[redoubt.Position]*Staying{}
	add := func(p Point, reasons ...string) {
		if p.Time >= d.Dense || len(reasons) == 0 {
			return
		}
		if stay[p.Position] == nil {
			stay[p.Position] = &Staying{Point: p}
		}
		k := stay[p.Position]
		for _, reason := range reasons {
			if !slices.Contains(k.Reasons, reason) {
				k.Reasons = append(k.Reasons, reason)
			}
		}
	}
	for at, a := range seen {
		if a.Time < d.Dense {
			add(Point{Position: at, Time: a.Time}, r.reasons(a)...)
		}
	}
	for _, p := range r.Pinned {
		add(p.Point, p.Reason)
	}
	for _, k := range stay {
		d.Keep = append(d.Keep, *k)
	}
	slices.SortFunc(d.Keep, func(a, b Staying) int {
		return cmp.Or(cmp.Compare(a.Position.LSN, b.Position.LSN), cmp.Compare(a.Position.Epoch, b.Position.Epoch))
	})
	return d, nil
}

// reasons says in words why a point older than Dense stays; nil: it goes.
func (r Review) reasons(a Aged) (out []string) {
	claims, older := r.Policy.Claims(a, r.Now), len(r.Policy.Tiers)
	for _, i := range claims {
		if i < older {
			out = append(out, r.Policy.Tiers[i].String())
		}
	}
	if a.Last {
		out = append(out, "newest")
	}
	if slices.Contains(claims, older) {
		out = append(out, "oldest")
	}
	return out
}

// candidates are the points to which a policy can have a claim.
type candidates struct {
	Review
	seen map[redoubt.Position]Aged
}

// look notes the last point before end. The next one that stays is not before next.
func (c *candidates) look(end, next int64) (Point, bool, error) {
	p, ok, err := c.Path.Before(end)
	if !ok || err != nil {
		return p, false, err
	}
	a, again := c.seen[p.Position]
	if !again {
		a = Aged{Time: p.Time, Next: next, Trunk: !c.Branch}
	}
	a.Next = max(a.Next, next)
	c.seen[p.Position] = a
	return p, true, nil
}

// candidates finds the last point before the end of each bucket, the newest one, and
// the one with which the oldest tier begins.
func (r Review) candidates(dense int64) (map[redoubt.Position]Aged, error) {
	c := &candidates{Review: r, seen: map[redoubt.Position]Aged{}}
	for _, t := range r.Policy.Tiers {
		// The bucket in which dense lies ends above it: its last point stays anyway,
		// unless nothing was written since.
		for end := ceil(dense, t.Step); ; {
			p, ok, err := c.look(end, end)
			if err != nil {
				return nil, err
			}
			if !ok || p.Time < r.Now-int64(t.For) {
				break
			}
			if l, sifted := r.Path.(siftedLine); sifted {
				p.Time = l.skipTo(p)
			}
			end = floor(p.Time, t.Step)
		}
	}
	if r.Branch {
		return c.seen, nil
	}
	p, ok, err := c.look(math.MaxInt64, math.MaxInt64)
	if err != nil || !ok {
		return c.seen, err
	}
	newest := c.seen[p.Position]
	newest.Last = true
	c.seen[p.Position] = newest
	return c.seen, c.oldest()
}

// oldest looks at the last point before the oldest tier begins, and if that ends no
// bucket of the tier, at the last one that does: what lies between them goes.
func (c *candidates) oldest() error {
	begin := c.Now - int64(c.Policy.Longest()) + 1
	p, ok, err := c.look(begin, begin)
	n := len(c.Policy.Tiers)
	if err != nil || !ok || n == 0 {
		return err
	}
	step := c.Policy.Tiers[n-1].Step
	end, _, err := c.look(ceil(p.Time, step), ceil(p.Time, step))
	if err == nil && end.Position != p.Position {
		_, _, err = c.look(floor(p.Time, step), begin)
	}
	return err
}

// floor returns the beginning of the bucket that holds t.
func floor(t int64, step time.Duration) int64 { return bucket(t, step) * int64(step) }

// ceil returns the end of the bucket that holds t.
func ceil(t int64, step time.Duration) int64 { return floor(t, step) + int64(step) }

// List is a Path of points in memory, in order.
type List []Point

// Before is a binary search.
func (l List) Before(t int64) (Point, bool, error) {
	n := sort.Search(len(l), func(i int) bool { return l[i].Time >= t })
	if n == 0 {
		return Point{}, false, nil
	}
	return l[n-1], true, nil
}

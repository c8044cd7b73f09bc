package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

// olderShare is how much smaller the share of an older point is than that of the newest. They have
// most of their data in common.
const olderShare = 10

// A verdict is the outcome of one day's verification.
type verdict struct {
	read    uint64
	damaged point    // the last one found, or the zero value if all is well
	ids     []string // of all that were found
	damage  error
}

// verify reads back the day's share of a group's newest point, and samples one older point.
func (a *Archiver) verify(ctx context.Context, c *connection, g *catalog.Group) error {
	failed := a.findMissing(ctx, c, g, true)
	r, err := a.readRecord(&c.settings, g.UUID)
	if err != nil || len(r.Points) == 0 {
		return err
	}
	newest := r.newest()
	var found verdict
	if failed == nil {
		found, failed = a.readBack(ctx, c, g, r)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err = a.update(ctx, &c.settings, g.UUID, func(r *record) {
		v := &r.Verification
		if failed != nil {
			v.Failure.add(a.o.Now(), failed)
			return
		}
		v.Time, v.Count, v.Failure = a.o.Now(), v.Count+1, failure{}
		if !v.Rewrite { // Until the data is uploaded again, another share that is sound changes nothing.
			v.Damage = ""
		}
		for i, p := range r.Points {
			if !slices.Contains(found.ids, p.ID) {
				continue
			}
			r.Points[i].Damaged, v.Damage = true, fmt.Sprintf("archived point %s: %s", found.damaged.Position, describe(found.damage))
			v.Rewrite = v.Rewrite || found.damaged.ID == newest.ID
		}
	})
	if err != nil {
		return err
	}
	e := events.Event{Action: "verify", Object: "group/" + string(g.ID), New: newest.Position.String(), Text: "read back " + admin.FormatSize(found.read)}
	if found.damage != nil {
		e.New = found.damaged.Position.String()
	}
	if failed == nil || r.Verification.Failure.Count < maxFailures {
		a.report(e, errors.Join(failed, found.damage))
	}
	return nil
}

// readBack returns an error if it reaches no verdict.
func (a *Archiver) readBack(ctx context.Context, c *connection, g *catalog.Group, r *record) (v verdict, _ error) {
	stored, err := c.List(ctx, g.ID)
	if err != nil {
		return v, err
	}
	check := func(p point, o archive.VerifyOptions) error {
		if p.Missing { // Health reports it, and the next upload sends only what was lost.
			return nil
		}
		// A refusal is no verdict, because damage makes the site upload the whole group again.
		err := cmp.Or(stored.Refusal, fmt.Errorf("its manifest is missing or damaged: %w", redoubt.ErrCorrupt))
		if i := slices.IndexFunc(stored.Points, func(s archive.Point) bool { return s.ID == p.ID }); i >= 0 {
			var n uint64
			o.Part, o.Pace = r.Verification.Count%o.Parts, a.pacer(ctx, c)
			n, err = c.Verify(ctx, stored.Points[i], o)
			v.read += n
		}
		if errors.Is(err, redoubt.ErrCorrupt) {
			v.damaged, v.ids, v.damage, err = p, append(v.ids, p.ID), err, nil
		}
		return err
	}
	newest, parts := r.newest(), int(c.VerifyEvery/timeline.Day)
	o := archive.VerifyOptions{Parts: parts}
	// The content is also compared with the site's own copy, as long as there is one.
	if view, err := a.o.Open(ctx, g.ID, newest.Position); err == nil {
		defer func() { _ = view.Close() }() // it was only read
		o.Source = &source{View: view, pace: func(int) error { return nil }}
	}
	if err := check(newest, o); err != nil || v.damage != nil {
		return v, err
	}
	// A point that expires during its verification could be deleted meanwhile.
	older := slices.DeleteFunc(r.kept(a.o.Now().Add(timeline.Day)), func(p point) bool { return p.ID == newest.ID || !p.sound() })
	if len(older) > 0 {
		o = archive.VerifyOptions{Parts: olderShare * parts}
		if err = check(older[r.Verification.Count%len(older)], o); v.damage != nil {
			err = check(newest, o) // It may share the damaged data.
		}
		return v, err
	}
	return v, nil
}

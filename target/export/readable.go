package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// quickCheck limits the check of a recovery point while production is down.
	quickCheck = 500 * time.Millisecond
	// searchLimit limits the search for another recovery point after a check has failed.
	searchLimit = 2 * time.Second
)

// ErrUnreadable is wrapped by the error of an operation that was refused because parts of the disks
// cannot be read. Choices.AllowUnreadable overrides the refusal.
var ErrUnreadable = errors.New("cannot be read completely")

// Choices are what an operator decides about one command. A command ignores those that do not apply to it.
type Choices struct {
	// AllowUnreadable continues although parts of the disks cannot be read.
	AllowUnreadable bool
	// Hydrate has the disks copied to this node, whatever the policy says.
	Hydrate bool
	// Label is for a caller that may repeat a test failover because it does not know whether it has
	// asked. With the same label, the group is opened only once on this node, and that instance is returned.
	Label string
}

// CheckedPoint is a recovery point that this node can open.
type CheckedPoint struct {
	Position redoubt.Position
	Time     time.Time
	Warnings []string // if another point may be meant, the check did not finish, or its failure was overridden
}

// pointChecks tests whether this node can serve a recovery point.
type pointChecks struct{ *node }

// CheckPoint finds a recovery point and tests whether this node can serve it. If not, the error's hint
// names the newest point that it can. With quick, the test ends after half a second.
func (pc *pointChecks) CheckPoint(ctx context.Context, g catalog.Group, at timeline.PointSpec, quick bool, c Choices) (CheckedPoint, error) {
	if err := pc.checkKey(g); err != nil {
		return CheckedPoint{}, err
	}
	check := readCheck(pc.o.Store, g, quick)
	p, err := pc.tryPoint(ctx, g, at, check)
	if err == nil {
		if hint := pc.o.Store.History().BranchHint(ctx, &g, at, p.Time); hint != "" {
			p.Warnings = append(p.Warnings, hint)
		}
	}
	partly := errors.Is(err, ErrUnreadable)
	if partly && c.AllowUnreadable {
		p.Warnings = append(p.Warnings, err.Error()+"; reads of the missing data will fail")
		return p, nil
	}
	if !partly && !errors.Is(err, redoubt.ErrUnavailable) && !errors.Is(err, redoubt.ErrCorrupt) {
		return p, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchLimit)
	defer cancel()
	advice := "no readable recovery point was found"
	if newest, written, ok := check.Newest(ctx, cmp.Or(at.Before, g.Committed)); ok {
		advice = fmt.Sprintf("the newest readable recovery point is %[1]s, written at %[2]s: choose it with --at %[1]s", newest, written.UTC().Format(time.RFC3339))
		if pc.o.Store.History().Suspect(&g, newest) {
			advice = fmt.Sprintf("the newest readable recovery point, %s, may contain encrypted files: run redoubt suspicion list %s to see the last clean one", newest, g.ID)
		}
	}
	if partly {
		advice += "; to open " + p.Position.String() + " anyway, add --allow-unreadable to the failover command"
	}
	return p, withAdvice("open the disks of group", g.ID, err, advice)
}

// CheckNewest is CheckPoint for a planned failover, which has no choice of points and no override.
func (pc *pointChecks) CheckNewest(ctx context.Context, g catalog.Group, quick bool) error {
	return pc.checkStrictly(ctx, g, timeline.PointSpec{}, quick)
}

func (pc *pointChecks) checkStrictly(ctx context.Context, g catalog.Group, at timeline.PointSpec, quick bool) error {
	if err := pc.checkKey(g); err != nil {
		return err
	}
	_, err := pc.tryPoint(ctx, g, at, readCheck(pc.o.Store, g, quick))
	return err
}

func readCheck(store *target.Store, g catalog.Group, quick bool) *target.ReadCheck {
	check := store.ReadCheck(g)
	if quick {
		check.Limit = quickCheck
	}
	return check
}

// checkKey gets the key that a new export of the group would use.
func (pc *pointChecks) checkKey(g catalog.Group) error {
	if pc.o.Keys == nil {
		return nil
	}
	if _, _, err := pc.o.Keys.CurrentKey(g.UUID); err != nil {
		return withAdvice("open the disks of group", g.ID, err, "or use another node")
	}
	return nil
}

// tryPoint opens a recovery point and checks it. Every kind of failover and its dry run call it.
func (pc *pointChecks) tryPoint(ctx context.Context, g catalog.Group, at timeline.PointSpec, check *target.ReadCheck) (p CheckedPoint, err error) {
	found, err := pc.o.Store.History().Find(ctx, g.ID, at)
	if err != nil {
		return p, err
	}
	p = CheckedPoint(found)
	v, err := pc.o.Store.View(ctx, g.ID, p.Position)
	if err != nil {
		return p, err
	}
	defer v.Close()
	err = check.Check(ctx, v)
	if errors.Is(err, target.ErrCheckUnfinished) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("to save time, only a part of recovery point %s was checked for missing data; a dry run or a commit checks all of it", p.Position))
		return p, nil
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("recovery point %s %w: %w", p.Position, ErrUnreadable, err)
	}
	return p, err
}

// checkReadable tests the parts of the production disks that still come from the recovery point.
func (p *production) checkReadable(ctx context.Context, g catalog.Group, quick bool) error {
	check := readCheck(p.node.o.Store, g, quick)
	check.Ranges = func(d redoubt.Disk) iter.Seq[redoubt.Extent] { return p.overlay(d.ID).baseRanges }
	p.baseChecks.Add(1)
	defer p.baseChecks.Add(-1)
	err := check.Check(ctx, p.view.Load())
	if err == nil || errors.Is(err, target.ErrCheckUnfinished) || ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("the production disks %w: %w", ErrUnreadable, err)
}

// baseRanges yields the ranges that have been neither written nor hydrated, in no order.
func (o *Overlay) baseRanges(yield func(redoubt.Extent) bool) {
	for _, e := range o.missingSectors() {
		if !yield(e) {
			return
		}
	}
	for rest := blocksOf(0, o.Size()); ; {
		r, ok := o.find(inBase, rest)
		off := r.first * overlayBlock
		if !ok || !yield(redoubt.Extent{Off: off, Len: min(r.end*overlayBlock, o.Size()) - off}) {
			return
		}
		rest.first = r.end
	}
}

// checkCommit refuses to make a failover final while its disks cannot be read, because the host may
// have the only good copy. A node that does not serve the disks checks their stored writes instead.
func (fo *failovers) checkCommit(ctx context.Context, g catalog.Group, c Choices) error {
	if g.State != catalog.StateFailoverCommitPending || c.AllowUnreadable {
		return nil // The catalog refuses a commit in other states.
	}
	p, err := fo.registry.production(g.ID)
	if err == nil && p.Epoch == g.Epoch {
		err = p.checkReadable(ctx, g, false)
	} else if _, err = fo.points.tryPoint(ctx, g, timeline.PointSpec{}, readCheck(fo.o.Store, g, false)); err != nil && !errors.Is(err, ErrUnreadable) {
		err = fmt.Errorf("the newest recovery point %w: %w", ErrUnreadable, err)
	}
	if err == nil {
		return nil
	}
	return withAdvice("commit the failover of", g.ID, err, fmt.Sprintf("the host may have the only complete copy: return to it with redoubt failover cancel %[1]s, "+
		"choose another point with redoubt failover change %[1]s, or commit anyway with redoubt failover commit %[1]s --allow-unreadable", g.ID))
}

// checkRollback refuses to overwrite the host's disks while the production disks cannot be read. After
// a planned failover the host has no writes to roll back, unless production has changed its node since.
func (p *production) checkRollback(ctx context.Context, quick bool) error {
	c := p.node.o.Node.Catalog()
	g, _ := c.Group(p.Group)
	if p.allowUnreadable.Load() || c.PlannedEpoch(p.Group) == ServingOf(c, g).First {
		return nil
	}
	if err := p.checkReadable(ctx, g, quick); err != nil {
		return withAdvice("start reverse replication of group", p.Group, err,
			"the host may have the only complete copy; to overwrite it anyway, first copy its images, then run redoubt reverse "+string(p.Group)+" --allow-unreadable")
	}
	return nil
}

// withAdvice wraps err, and adds advice to its hint.
func withAdvice(op string, id redoubt.GroupID, err error, advice string) error {
	return &redoubt.Error{Op: op, Object: string(id), Err: err, Hint: strings.TrimPrefix(redoubt.Hint(err)+"; "+advice, "; ")}
}

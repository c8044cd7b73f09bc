package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	opBisect = "find the last good recovery point of"
	// bisectPin is how long the result of a search is pinned.
	bisectPin = 7 * timeline.Day
	// timeSamples is the most points that are chosen by time. They reach from a year back to a minute.
	timeSamples = 32
)

// pointSearch is one call of Bisect.
type pointSearch struct {
	*Target
	bisect.Search
	request *adminv1.BisectRequest
	group   redoubt.GroupID
	newest  redoubt.Position
	steps   map[redoubt.LSN]*adminv1.BisectStep
	last    *adminv1.BisectStep
	send    func(*adminv1.BisectResponse) error

	condition *condition // nil in a search with a script or a boot
	forHost   bool
}

// Bisect searches for the last point that passes a recovery check. The checks leave no receipts,
// because half of them are meant to fail, which would raise alerts.
func (s *points) Bisect(ctx context.Context, r *adminv1.BisectRequest, out *connect.ServerStream[adminv1.BisectResponse]) error {
	if s.files.atHost() {
		return streamFromSite(ctx, s.files, client.Bisect, r, out)
	}
	// A host may read its own files. It may not run code on a node, which a query can do, or pin points.
	peer, _ := admin.PeerFrom(ctx)
	forHost := peer.Role == pki.RoleSource
	if forHost && (r.GetFile() == nil || r.GetNode() != "") {
		return &redoubt.Error{Op: opBisect, Object: r.GetGroup(), Err: fmt.Errorf("a host may search only by a file, and may not choose the node: %w", redoubt.ErrDenied),
			Hint: "run the command on a node of the secondary site"}
	}
	if c, err := s.tests.router.peers.node(ctx, redoubt.NodeID(r.GetNode())); err != nil {
		return err
	} else if c != nil {
		return forwardStream(ctx, c, client.Bisect, r, out)
	}
	search := &pointSearch{Target: s.target, request: r, group: redoubt.GroupID(r.GetGroup()), steps: map[redoubt.LSN]*adminv1.BisectStep{}, send: out.Send, forHost: forHost}
	return withQuorum(ctx, s.target.Node, opBisect, r.GetGroup(), func(ctx context.Context) (err error) {
		progress := func(text string) error { return out.Send(&adminv1.BisectResponse{Progress: text}) }
		if search.condition, err = newCondition(ctx, s.files, r, progress); err != nil {
			return &redoubt.Error{Op: opBisect, Object: r.GetGroup(), Err: err}
		}
		if search.condition != nil {
			release, err := s.files.takeSlot(ctx, r.GetGroup())
			if err != nil {
				return err
			}
			defer release()
			defer search.condition.releaseAppliance()
		}
		return search.run(ctx)
	})
}

func (s *pointSearch) run(ctx context.Context) error {
	if err := s.resolveEnds(ctx); err != nil {
		return err
	}
	for {
		points, err := s.Store.History().AllPoints(ctx, s.group, s.newest)
		if err != nil {
			return err
		}
		if len(s.steps) == 0 && len(points) > 0 {
			s.Samples = s.samplesByTime(ctx, bisect.Points(points).At(1))
		}
		found := s.Bounds(points)
		next, ok := s.Next(points)
		if !ok {
			return s.finish(ctx, found)
		}
		progress := &adminv1.BisectResponse{Progress: "testing recovery point " + next.String()}
		if found.Good != 0 {
			progress.RunsLeft = uint32(bits.Len64(found.Between))
		}
		if err := s.send(progress); err != nil {
			return err
		}
		if s.last, err = s.test(ctx, next); err != nil {
			return err
		}
		s.steps[next.LSN] = s.last
		s.Record(next, bisect.Verdict(s.last.Verdict))
		if err := s.send(&adminv1.BisectResponse{Progress: "tested recovery point " + next.String(), Step: s.last}); err != nil {
			return err
		}
	}
}

func (s *pointSearch) resolveEnds(ctx context.Context) (err error) {
	if s.newest, _, err = s.resolve(ctx, s.group, s.request.GetBad()); err != nil || s.request.GetGood() == "" {
		return err
	}
	spec, err := timeline.ParsePoint(s.request.GetGood())
	if err != nil {
		return err
	}
	g, _ := s.Node.Catalog().Group(s.group)
	if sharedWrites(g.Lineage.Path(s.newest), g.Lineage.Path(g.Committed)) < s.newest.LSN {
		spec.Before = s.newest // A time or a bookmark refers to the branch of the bad point.
	}
	good, _, err := s.Store.History().Resolve(ctx, s.group, spec)
	if beforeOldest := !spec.Time.IsZero() && errors.Is(err, redoubt.ErrNotFound); beforeOldest {
		return nil
	}
	if err == nil && sharedWrites(g.Lineage.Path(good), g.Lineage.Path(s.newest)) < good.LSN {
		return s.failure(redoubt.ErrInvalid, fmt.Sprintf("the good point %s does not come before the bad point %s", good, s.newest), "choose an earlier good point, or omit it")
	}
	s.From = good.LSN
	return err
}

// samplesByTime returns the points at shrinking distances from the newest, the most recent first.
func (s *pointSearch) samplesByTime(ctx context.Context, oldest redoubt.Position) (samples []redoubt.Position) {
	h := s.Store.History()
	_, from, fromErr := h.Resolve(ctx, s.group, timeline.PointSpec{Position: oldest})
	_, to, toErr := h.Resolve(ctx, s.group, timeline.PointSpec{Position: s.newest})
	if fromErr != nil || toErr != nil {
		return nil // The tests of these points report the cause.
	}
	for back, n := to.Sub(from)*2/3, 0; back > time.Second/2 && n < timeSamples; back, n = back/3*2, n+1 {
		if p, _, err := h.Resolve(ctx, s.group, timeline.PointSpec{Time: to.Add(-back), Before: s.newest}); err == nil {
			samples = slices.Insert(samples, 0, p)
		}
	}
	return samples
}

// test checks one point. A point whose data cannot be relied on says nothing about the mistake.
func (s *pointSearch) test(ctx context.Context, p redoubt.Position) (*adminv1.BisectStep, error) {
	step := &adminv1.BisectStep{Point: p.String(), Verdict: string(bisect.Skipped)}
	unusable := func() bool {
		_, written, err := s.Store.History().Resolve(ctx, s.group, timeline.PointSpec{Position: p})
		if err = cmp.Or(err, s.Store.History().Inconsistency(ctx, s.group, p), s.Store.LostData(ctx, s.group, p)); err != nil {
			step.Problem = errtext.Describe(err)
		}
		step.Time = stamp(written)
		return err != nil
	}
	if unusable() {
		return step, ctx.Err()
	}
	verdict, problem, output, err := s.judge(ctx, p)
	if failed := err != nil || verdict != bisect.Good; failed && unusable() { // It may have been deleted, or a node has failed.
		return step, ctx.Err()
	}
	step.Verdict, step.Problem, step.OutputTail = string(verdict), problem, output
	return step, err
}

func (s *pointSearch) judge(ctx context.Context, p redoubt.Position) (verdict bisect.Verdict, problem, output string, err error) {
	if s.condition != nil {
		if verdict, problem, err = s.condition.judge(p); verdict == bisect.Good {
			return verdict, "", problem, err
		}
		return verdict, problem, "", err
	}
	receipt, judged, err := s.Checker.Try(ctx, check.Request{Group: s.group, At: timeline.PointSpec{Position: p}, Script: s.request.GetScript(), Boot: s.request.GetBoot(), NoHash: true})
	switch {
	case err != nil:
		return "", "", "", err
	case receipt.Passed:
		verdict = bisect.Good
	case judged:
		verdict = bisect.Bad
	default:
		verdict = bisect.Skipped
	}
	return verdict, receipt.Problem, receipt.OutputTail, nil
}

func (s *pointSearch) finish(ctx context.Context, found bisect.Bounds) error {
	good, first := s.steps[found.Good], s.steps[s.From]
	switch {
	case good == nil && first.GetVerdict() == string(bisect.Bad):
		return s.failure(redoubt.ErrNotFound, "recovery point "+first.Point+" was given as good, but fails the check", "choose an earlier good point, or omit it; "+whyNotPassed(first))
	case good == nil && found.Bad == 0:
		return s.failure(redoubt.ErrScript, fmt.Sprintf("the check could not judge any of the %d recovery points that were tested", len(s.steps)), whyNotPassed(s.last))
	case good == nil:
		return s.failure(redoubt.ErrNotFound, fmt.Sprintf("no good recovery point was found: none of the %d that were tested passes the check, back to the oldest", len(s.steps)),
			"make sure that the check can pass; if the data was good only for a short time, name a good point; "+whyNotPassed(s.steps[slices.Max(slices.Collect(maps.Keys(s.steps)))]))
	case found.Bad == 0 && found.Between == 0:
		hint := "make sure that the check fails when the mistake is present, and that replication is not behind"
		if s.request.GetQuery() != nil {
			hint = fmt.Sprintf("the query returned the row %q, and any row counts as good; %s", good.OutputTail, hint)
		}
		return s.failure(redoubt.ErrState, fmt.Sprintf("the newest recovery point of the search, %s from %s, passes the check, so there is nothing to undo", good.Point, good.Time.AsTime().Format(time.RFC3339)), hint)
	}
	at, err := admin.ParsePoint(good.Point)
	if err != nil {
		return err
	}
	position := admin.ToPosition(at.GetPosition())
	out := &adminv1.BisectResponse{Point: good.Point, Time: good.Time, FirstBad: s.steps[found.Bad], UnjudgedPoints: found.Between, Runs: uint32(len(s.steps))}
	if c := s.condition; c != nil {
		if position, err = c.restorePoint(position, out.FirstBad); err != nil {
			return err
		}
		_, written, err := s.Store.History().Resolve(ctx, s.group, timeline.PointSpec{Position: position})
		if err != nil {
			return err
		}
		out.Point, out.Time, out.Path, out.Row, out.Warnings = position.String(), stamp(written), []byte("/"+c.path), good.OutputTail, c.warnings
	}
	out.Warnings = append(out.Warnings, s.contentWarnings(ctx, s.group, position)...)
	if s.forHost {
		return s.send(out)
	}
	if out.Pin, out.PinnedUntil, err = s.pin(ctx, position); err != nil {
		out.Warnings = append(out.Warnings, "the point could not be pinned, so retention may delete it: "+errtext.WithHint(err))
	}
	return s.send(out)
}

// pin keeps the result. It never shortens or moves a pin, which only the safeguards may allow.
func (s *pointSearch) pin(ctx context.Context, p redoubt.Position) (name string, until *timestamppb.Timestamp, err error) {
	at, err := admin.ParsePoint(p.String())
	if err != nil {
		return "", nil, err
	}
	name, until = fmt.Sprintf("bisect-%d-%d", p.Epoch, p.LSN), timestamppb.New(time.Now().Add(bisectPin))
	if old, ok := operatorPin(s.Node.Catalog(), string(s.group), name); ok && old.Position != p {
		return "", nil, fmt.Errorf("the pin %s keeps another point: %w", name, redoubt.ErrExists)
	} else if ok && endsSooner(admin.ToNanos(until), old.Until) {
		return name, admin.FromNanos(old.Until), nil
	}
	if _, _, err = (&retention{target: s.Target}).setPin(ctx, timeline.PinOperator, string(s.group), name, at, until); err != nil {
		return "", nil, err
	}
	return name, until, nil
}

func (s *pointSearch) failure(is error, text, hint string) error {
	return &redoubt.Error{Op: opBisect, Object: string(s.group), Err: redoubt.NewRemoteError(text, is), Hint: hint}
}

// whyNotPassed says why a point did not pass.
func whyNotPassed(step *adminv1.BisectStep) string {
	return "at " + step.GetPoint() + ", the check reported: " + admin.StepReason(step)
}

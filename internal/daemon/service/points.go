package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// points lists, reads and checks recovery points.
type points struct {
	target *Target
	tests  *tests // a branch is read through a test failover
	files  *files
}

// Bounds of an answer of ListPoints.
const (
	defaultPoints = 20
	maxPoints     = 10_000
)

// ListPoints lists the newest points, or those around a time.
func (s *points) ListPoints(ctx context.Context, r *adminv1.ListPointsRequest) (*adminv1.ListPointsResponse, error) {
	limit := int(min(cmp.Or(r.GetLimit(), defaultPoints), maxPoints))
	ctx, read := cluster.ReadOnly(ctx)
	id := redoubt.GroupID(r.GetGroup())
	all, err := s.target.Store.History().List(ctx, id)
	if err != nil {
		return nil, err
	}
	hidden, err := s.target.Store.History().Gaps(id)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListPointsResponse{Gaps: gaps(hidden), NoLeader: read.NoLeader(), Archived: s.target.archivedNear(id, r.GetAround(), limit)}
	if all.Len() == 0 {
		return out, nil
	}
	tiers, err := s.target.Store.Retention().Tiers(ctx, id)
	if err != nil {
		return nil, err
	}
	out.Tiers = retentionTiers(tiers)
	g, _ := s.target.Node.Catalog().Group(id)
	for _, span := range all.OverlaySpans(ctx, limit) {
		out.OverlaySpans = append(out.OverlaySpans, overlaySpan(span))
	}
	list := func(from, limit int) (ps []*adminv1.Point) {
		found, ferr := all.Points(ctx, from, limit)
		err = errors.Join(err, ferr)
		for _, p := range found {
			m := point(p, g.Disks)
			m.Inconsistent = all.Inconsistent(p)
			ps = append(ps, m)
		}
		return ps
	}
	from := 0
	if r.GetAround() != nil {
		from = all.Around(admin.ToNanos(r.GetAround()), limit)
	}
	out.Points, out.Truncated = list(from, limit), all.Len() > limit
	s.target.markSuspicions(id, out)
	if latest, earliest := list(0, 1), list(all.Len()-1, 1); err == nil {
		out.Latest, out.Earliest = latest[0], earliest[0]
		s.markUnreadable(ctx, id, out)
	}
	return out, err
}

// markLimit bounds the search for lost ranges, so that the points are listed even after a large loss.
const markLimit = 10 * time.Second

// markUnreadable marks the points that lack a range of a disk.
func (s *points) markUnreadable(ctx context.Context, id redoubt.GroupID, out *adminv1.ListPointsResponse) {
	ctx, cancel := context.WithTimeout(ctx, markLimit)
	defer cancel()
	all := slices.Concat([]*adminv1.Point{out.Latest}, out.Points, []*adminv1.Point{out.Earliest})
	slices.Reverse(all)
	var positions []redoubt.Position
	for _, p := range all {
		positions = append(positions, admin.ToPosition(p.Position))
	}
	incomplete, err := s.target.Store.IncompletePoints(ctx, id, positions)
	if err != nil {
		out.UnreadableUnknown = errtext.Describe(err)
	}
	for i := range incomplete {
		all[i].Unreadable = incomplete[i]
	}
}

// lacksData reports whether a point is known to lack a range of a disk. Health reports a loss in any case.
func (t *Target) lacksData(ctx context.Context, id redoubt.GroupID, p redoubt.Position) bool {
	ctx, cancel := context.WithTimeout(ctx, markLimit/5) // The console asks whenever its slider moves.
	defer cancel()
	incomplete, err := t.Store.IncompletePoints(ctx, id, []redoubt.Position{p})
	return err == nil && incomplete[0]
}

// point tells of a point of a group that has the disks now.
func point(p history.Point, now []redoubt.Disk) *adminv1.Point {
	m := &adminv1.Point{Position: admin.FromPosition(p.Position), Time: stamp(time.Unix(0, p.Time)), FirstLsn: uint64(p.First),
		FirstTime: admin.FromNanos(p.Since), StoredBytes: uint64(p.Bytes), Degraded: p.Degraded, Tier: p.Tier, Bookmark: p.Bookmark, BookmarkApp: p.App, Checked: checked(p.Check)}
	for _, d := range p.Disks {
		k, named := findDisk(now, d.Name)
		m.Disks = append(m.Disks, &adminv1.PointDisk{Id: uint32(d.ID), Name: d.Name, Size: d.Size, Earlier: named && k.ID != d.ID})
	}
	return m
}

func overlaySpan(s history.OverlaySpan) *adminv1.OverlaySpan {
	out := &adminv1.OverlaySpan{BeforeTime: admin.FromNanos(s.Before.Time), AfterTime: admin.FromNanos(s.After.Time)}
	if !s.Before.Position.IsZero() {
		out.Before = s.Before.Position.String()
	}
	if !s.After.Position.IsZero() {
		out.After = s.After.Position.String()
	}
	return out
}

// pointWarnings returns what every call that opens a point has to tell its caller.
func (t *Target) pointWarnings(ctx context.Context, id redoubt.GroupID, p redoubt.Position) []string {
	warnings := t.contentWarnings(ctx, id, p)
	if err := t.Store.LostData(ctx, id, p); err != nil {
		warnings = append(warnings, fmt.Sprintf("recovery point %s cannot be read completely, so do not commit a failover to it: %s", p, errtext.Describe(err)))
	}
	return warnings
}

// contentWarnings is pointWarnings for a caller that has already checked whether the point can be read.
func (t *Target) contentWarnings(ctx context.Context, id redoubt.GroupID, p redoubt.Position) (warnings []string) {
	if err := t.Store.History().Inconsistency(ctx, id, p); err != nil {
		warnings = append(warnings, errtext.WithHint(err))
	}
	if s := t.suspicionOf(id, p); s != nil {
		warnings = append(warnings, fmt.Sprintf("recovery point %s contains writes that look like mass encryption (suspicion %d); the last clean point is estimated to be %s", p, s.Number, s.Clean))
	}
	if warning := target.DamageWarning(t.Node.Catalog(), id, p); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

func bookmark(b *timeline.Bookmark) *adminv1.Bookmark {
	out := &adminv1.Bookmark{Name: b.Name, Epoch: uint64(b.Position.Epoch), Lsn: uint64(b.Position.LSN), Time: stamp(time.Unix(0, b.Time)), AppConsistent: b.App}
	if !b.Set.IsZero() {
		out.Set = b.Set.String()
	}
	return out
}

// RunCheck checks a point on this node or another one.
func (s *points) RunCheck(ctx context.Context, r *adminv1.RunCheckRequest) (*adminv1.RunCheckResponse, error) {
	at, err := timeline.ParsePoint(r.GetPoint())
	if err != nil {
		return nil, err
	}
	done, err := s.target.Checker.Run(ctx, check.Request{Group: redoubt.GroupID(r.GetGroup()), At: at, Script: r.GetScript(), Boot: r.GetBoot(), NoHash: r.GetNoHash()})
	if err != nil {
		return nil, err
	}
	t := done.Receipt
	return &adminv1.RunCheckResponse{Problem: t.Problem, OutputTail: t.OutputTail, RootSha256: t.RootSHA256, ScriptTook: seconds(t.ScriptSeconds),
		Check: &adminv1.Check{Id: t.ID, Epoch: uint64(t.Point.Epoch), Lsn: uint64(t.Point.LSN), Time: stamp(t.Finished), Script: t.Script, Node: t.Node,
			Passed: t.Passed, Rto: seconds(t.RTOSeconds), Receipt: done.Signed, NotRun: t.NotRun(), Boot: bootInfo(t.Boot)}}, nil
}

// ListChecks lists the checks of a group.
func (s *points) ListChecks(ctx context.Context, r *adminv1.ListChecksRequest) (*adminv1.ListChecksResponse, error) {
	cs, err := s.target.Checker.Checks(ctx, redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListChecksResponse{}
	for i := range cs {
		out.Checks = append(out.Checks, checkInfo(&cs[i], true))
	}
	return out, nil
}

func checkInfo(c *catalog.Check, receipt bool) *adminv1.Check {
	out := &adminv1.Check{Id: c.ID, Epoch: uint64(c.Position.Epoch), Lsn: uint64(c.Position.LSN), Time: stamp(time.Unix(0, c.Time)), Script: c.Script,
		Node: string(c.Node), Passed: c.Passed, Rto: durationpb.New(time.Duration(c.RTO)), NotRun: !c.Passed && check.NotRun(c.Receipt)}
	if c.Script == check.BootScript {
		out.Boot = bootInfo(check.BootOf(c.Receipt))
	}
	if receipt {
		out.Receipt = c.Receipt
	}
	return out
}

// checked says how the newest check of a stretch ended.
func checked(c *catalog.Check) string {
	switch {
	case c == nil:
		return ""
	case c.Passed:
		return "passed " + c.Script
	case check.NotRun(c.Receipt):
		return "not run " + c.Script
	}
	return "FAILED " + c.Script
}

func seconds(s float64) *durationpb.Duration { return durationpb.New(time.Duration(s * 1e9)) }

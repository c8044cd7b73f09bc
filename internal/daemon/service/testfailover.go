package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// tests opens recovery points alongside production, and throws away what was written to
// them.
type tests struct {
	*secondary
	branches *branches
	router   *router
}

// TestFailover opens a point alongside production.
func (s *tests) TestFailover(ctx context.Context, r *adminv1.TestFailoverRequest) (*adminv1.TestFailoverResponse, error) {
	start := time.Now()
	in, err := s.testOf(ctx, r)
	if err == nil && !r.GetNoMachine() && dispatch.IsMachine(in.Disks) {
		_, err = s.target.Dispatcher.Start(ctx, in.Group, in.ID, "")
	}
	if err != nil {
		return nil, err
	}
	unshared := s.target.Shares.Await(ctx, in)
	out := &adminv1.TestFailoverResponse{Export: s.exportInfo(in), TookMs: millis(start), Warnings: append(s.target.testWarnings(ctx, in), unshared...)}
	// The test of a VM passes only when it has booted, which the dispatcher records.
	if !dispatch.IsMachine(in.Disks) && !r.GetAllowUnreadable() && s.target.showsSoundPoint(ctx, in) {
		if err := checklist.NoteTest(ctx, s.target.Node, in.Group); err != nil {
			s.node.Logger.Warn("cannot record a test failover in the checklist", "group", string(in.Group), "err", err)
		}
	}
	return out, nil
}

// showsSoundPoint reports whether an export shows a recovery point that is not known to be
// inconsistent, suspect or damaged.
func (t *Target) showsSoundPoint(ctx context.Context, in *export.Instance) bool {
	return in.Branch == "" && len(t.contentWarnings(ctx, in.Group, in.Point)) == 0
}

// testWarnings is pointWarnings for an export that may show a branch.
func (t *Target) testWarnings(ctx context.Context, in *export.Instance) []string {
	if in.Branch == "" {
		return slices.Concat(in.Warnings, t.contentWarnings(ctx, in.Group, in.Point))
	}
	warnings := t.pointWarnings(ctx, in.Group, in.Point)
	id := branchid.Parse(in.Branch)
	if id.Relayed() && t.Node.Catalog().OnlyCuts(in.Group, id.Epoch) {
		warnings = append(warnings, "branch "+in.Branch+" may not be a state that the disks ever had: the relay may have only a part of the last snapshot")
	}
	switch id.Kind {
	case branchid.Partial:
		warnings = append(warnings, "branch "+in.Branch+" may not be a state that the disks ever had: the host's image was replaced or changed, "+
			"so the branch has only the writes that were left in its journal, on top of a recovery point")
	case branchid.Differing:
		warnings = append(warnings, "branch "+in.Branch+" may contain damage: it has blocks of the host's images that may have been changed outside Redoubt")
	}
	return append(warnings, branchDiskWarnings(in)...)
}

// branchDiskWarnings compares a branch's disks, which are those of its recovery point, with the host's.
func branchDiskWarnings(in *export.Instance) (warnings []string) {
	if len(in.HostDisks) == 0 {
		return nil
	}
	missing := maps.Clone(in.HostDisks)
	for _, d := range in.Disks {
		if _, atHost := missing[uint32(d.ID)]; !atHost {
			warnings = append(warnings, "the disk named "+d.Name+" may be out of date in branch "+in.Branch+", because the host had removed or replaced it")
		}
		delete(missing, uint32(d.ID))
	}
	for _, name := range slices.Sorted(maps.Values(missing)) {
		warnings = append(warnings, "branch "+in.Branch+" lacks the host's disk "+name+", which is not in the recovery point where the branch starts; keep that disk's image")
	}
	return warnings
}

// testOf opens what a request for a test failover names.
func (s *tests) testOf(ctx context.Context, r *adminv1.TestFailoverRequest) (*export.Instance, error) {
	id := redoubt.GroupID(r.GetGroup())
	at, pointErr := admin.ToPoint(r.GetPoint())
	c := export.Choices{AllowUnreadable: r.GetAllowUnreadable(), Hydrate: r.GetHydrate(), Label: r.GetLabel()}
	if c.Label != "" { // a run opens one test failover, however often it asks
		if _, _, err := catalog.ParseRunID(c.Label); err != nil {
			return nil, err
		}
	}
	if c.Label != "" || r.GetBranch() == "" {
		if pointErr != nil {
			return nil, pointErr
		}
		return s.target.Exports.Test(ctx, id, at, c)
	}
	if r.GetPoint().GetAt() != nil {
		return nil, &redoubt.Error{Op: "open branch", Object: r.GetBranch(), Err: fmt.Errorf("both a branch and a recovery point were specified: %w", redoubt.ErrInvalid), Hint: "specify either a branch or a recovery point"}
	}
	t, err := s.branches.tail(ctx, id, r.GetBranch())
	if err != nil {
		return nil, err
	}
	return s.target.Exports.TestBranch(ctx, id, t, r.GetHydrate())
}

// CleanupTest ends a test failover.
func (s *tests) CleanupTest(ctx context.Context, r *adminv1.CleanupTestRequest) (*adminv1.CleanupTestResponse, error) {
	ids, freed, err := s.closeTests(ctx, r)
	if err != nil {
		return nil, err
	}
	out := &adminv1.CleanupTestResponse{Ids: ids, FreedBytes: freed}
	if r.GetId() != "" || r.GetLabel() != "" {
		return out, nil
	}
	return out, s.closeTestsElsewhere(ctx, r.GetGroup(), out)
}

// closeTests ends test failovers of this node, by id or by label.
func (s *tests) closeTests(ctx context.Context, r *adminv1.CleanupTestRequest) (ids []string, freed uint64, err error) {
	if r.GetLabel() != "" {
		return s.target.Exports.CleanupLabel(ctx, redoubt.GroupID(r.GetGroup()), r.GetLabel())
	}
	return s.target.Exports.Cleanup(redoubt.GroupID(r.GetGroup()), r.GetId())
}

// closeTestAt ends a test failover of another node. Of a removed node's test, only the pin is left.
func (s *tests) closeTestAt(ctx context.Context, at redoubt.NodeID, group, id string) (*adminv1.CleanupTestResponse, error) {
	if n, ok := s.target.Node.Catalog().Node(at); ok && n.State.Member() {
		return ask(ctx, s.router, "CleanupTest", &adminv1.CleanupTestRequest{Group: group, Id: id}, s.CleanupTest)
	}
	if _, err := s.target.Node.Propose(ctx, catalog.RemovePin{Group: redoubt.GroupID(group), Name: id}); err != nil {
		return nil, err
	}
	return &adminv1.CleanupTestResponse{Ids: []string{id}}, nil
}

// closeTestsElsewhere ends the group's test failovers that other nodes have open,
// as their pins say, and adds them to out. What was closed stays closed if a node
// does not answer.
func (s *tests) closeTestsElsewhere(ctx context.Context, group string, out *adminv1.CleanupTestResponse) error {
	var errs []error
	for _, p := range s.target.Node.Catalog().Retention(redoubt.GroupID(group)).Pins {
		at, test := export.TestNode(p.Name)
		if p.Kind != timeline.PinExport || !test || at == redoubt.NodeID(s.node.Name) {
			continue
		}
		r, err := s.closeTestAt(ctx, at, group, p.Name)
		if err != nil && !errors.Is(err, redoubt.ErrNotFound) {
			errs = append(errs, &redoubt.Error{Op: "close test failover", Object: p.Name, Err: err,
				Hint: "the other test failovers are closed; restart node " + string(at) + " and try again"})
			continue
		}
		out.Ids, out.FreedBytes = append(out.Ids, r.GetIds()...), out.FreedBytes+r.GetFreedBytes()
	}
	return errors.Join(errs...)
}

package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
	"github.com/redoubt-dr/redoubt/policy"
)

// DismissChecklistItem hides an item of the site's checklist, or shows it again.
func (s *diagnosis) DismissChecklistItem(ctx context.Context, r *adminv1.DismissChecklistItemRequest) (*adminv1.DismissChecklistItemResponse, error) {
	d := &checklist.Dismissal{By: events.Name(caller(ctx)), Time: time.Now().UTC()}
	if r.GetRestore() {
		d = nil
	}
	changed, err := checklist.Dismiss(ctx, s.target.Node, r.GetName(), d)
	return &adminv1.DismissChecklistItemResponse{Changed: changed}, err
}

// onlyChecklist answers a Diagnose request for the checklist. It waits for the catalog, so that the
// answer includes what the caller has just done on any node. It needs no quorum.
func (s *diagnosis) onlyChecklist(ctx context.Context) (*adminv1.DiagnoseResponse, error) {
	if s.target == nil {
		return nil, &redoubt.Error{Op: "show the checklist", Err: fmt.Errorf("%s is not a node of the secondary site: %w", s.node.Name, redoubt.ErrState),
			Hint: "run the command on a node"}
	}
	reading, _ := cluster.ReadOnly(ctx)
	if err := s.target.Node.Barrier(reading); err != nil {
		return nil, err
	}
	return &adminv1.DiagnoseResponse{Findings: s.target.checklist(ctx).On(s.node.Name)}, nil
}

// checklist reads only this node's copy of the catalog, and never waits.
func (t *Target) checklist(context.Context) doctor.Findings {
	c := t.Node.Catalog()
	record, err := checklist.Read(c)
	p := doctor.Progress{Dismissed: record.Dismissed, Errors: map[string]error{checklist.Test: err}}
	p.Channels, p.Delivering, p.Errors[checklist.Alert] = alert.Delivering(c)
	p.Hosts, p.WaitingHosts = t.countHosts()
	if t.Keys != nil {
		p.Keys = t.Keys.Status()
	}
	for _, n := range c.Nodes() {
		if n.State == catalog.NodeActive {
			p.Nodes++
		}
	}
	schedules, err := t.Policies.ArchiveSchedules()
	p.Errors[checklist.Archive] = err
	p.HasArchive = t.Archiver.Archive() != nil
	for _, g := range c.Groups() {
		if g.State == catalog.StateUnprotected {
			continue
		}
		if p.Groups++; g.Baseline > 0 {
			p.Recoverable++
		}
		// A recovery check is a test failover that a script has judged.
		if !slices.Contains(record.Tested, g.UUID) && !slices.ContainsFunc(c.Checks(g.ID), func(k catalog.Check) bool { return k.Passed }) {
			p.Untested = append(p.Untested, string(g.ID))
		}
		if !c.Locked(g.ID) {
			p.Unlocked = append(p.Unlocked, string(g.ID))
		}
		if !t.Archiver.HasSoundPoint(&g) {
			p.Unarchived = append(p.Unarchived, string(g.ID))
		}
		if schedules != nil && schedules(&g) == (policy.Archive{}) {
			p.Unscheduled = append(p.Unscheduled, string(g.ID))
		}
	}
	return p.Checklist()
}

// countHosts returns how many protected hosts have reached the site, and how many wait for approval.
func (t *Target) countHosts() (connected, waiting int) {
	c := t.Node.Catalog()
	hosts := map[string]bool{}
	for _, h := range t.Registrar.KnownHosts() {
		switch {
		case h.Role != pki.RoleSource:
		case h.State == enrol.Pending:
			waiting++
		case h.State == enrol.Approved && c.Document(advertised.Kind, h.Name).Version > 0:
			hosts[h.Name] = true
		}
	}
	for _, g := range c.Groups() { // A host whose certificate was issued by hand is known only by its groups.
		if g.State != catalog.StateUnprotected {
			hosts[g.Source] = true
		}
	}
	return len(hosts), waiting
}

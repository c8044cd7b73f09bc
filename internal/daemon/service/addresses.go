package service

import (
	"context"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/plan"
)

// addressCheck names the checks of a machine's addresses. The command and the console look for it.
const addressCheck = "addresses"

// machineAddresses describes the machines that have address rules, a conflict or a warning: that of one group, or all if id is empty.
func (t *Target) machineAddresses(id redoubt.GroupID) (out []*adminv1.MachineAddresses, _ error) {
	plans, err := t.Dispatcher.AddressPlans(false)
	for _, p := range plans {
		copyHasRules := p.Copy != nil && len(p.Copy.Rules) > 0
		if notable := len(p.Rules) > 0 || len(p.Conflicts)+len(p.Warnings) > 0 || copyHasRules; notable && (id == "" || id == p.Group) {
			out = append(out, addressInfo(p))
		}
	}
	return out, err
}

// addressInfo shows the addresses of the running copy if there is one, and otherwise those of the next start.
func addressInfo(p addressplan.Plan) *adminv1.MachineAddresses {
	out := &adminv1.MachineAddresses{Group: string(p.Group), Addresses: addressChanges(p.Next.Changes), Warnings: p.Warnings}
	if p.Copy != nil {
		out.Addresses, out.InUse = addressChanges(p.Copy.Changes), true
		if !maps.Equal(p.Copy.Rules, p.Next.Rules) {
			out.Warnings = append(out.Warnings, "the rules have changed since the copy was started; to apply them, shut it down and run redoubt vm start "+string(p.Group)+
				" ("+admin.FormatAddresses(addressChanges(p.Next.Changes))+")")
		}
	}
	for _, c := range p.Conflicts {
		out.Conflicts = append(out.Conflicts, &adminv1.AddressConflict{Problem: c.Problem, Hint: c.Hint})
	}
	return out
}

func addressChanges(changes []addressplan.Change) (out []*adminv1.AddressChange) {
	for _, c := range changes {
		out = append(out, &adminv1.AddressChange{Kind: string(c.Kind), Old: addressplan.Format(c.Old), New: addressplan.Format(c.New)})
	}
	return out
}

// checkAddresses shows the addresses that the copy would get. It follows checkRunners, which reads the
// machine's current ones. Only a planned failover is refused because of them.
func (p *preflight) checkAddresses(context.Context) {
	if !dispatch.IsMachine(p.g.Disks) || p.request.GetNoMachine() {
		return
	}
	plans, err := p.target.Dispatcher.AddressPlans(p.request.GetKind() == testFailoverKind)
	if err != nil {
		p.warn(addressCheck, "the addresses could not be checked: "+err.Error(), redoubt.Hint(err))
	}
	i := slices.IndexFunc(plans, func(plan addressplan.Plan) bool { return plan.Group == p.id })
	if i < 0 {
		return
	}
	if changes := plans[i].Next.Changes; len(changes) > 0 {
		p.pass(addressCheck, "%s", admin.FormatAddresses(addressChanges(changes)))
	}
	p.warnAll(addressCheck, plans[i].Warnings)
	if err := plans[i].Unmapped; err != nil && p.kind == catalog.JobPlanned {
		p.fail(addressCheck, err)
	}
	for _, c := range plans[i].Conflicts {
		switch {
		case p.kind == catalog.JobPlanned && (c.Blocks || c.Change.Moves()):
			p.refuse(addressCheck, redoubt.ErrState, c.Problem, c.Hint)
		case c.Blocks:
			p.warn(addressCheck, c.Problem, "the disks are opened anyway, but the VM does not start until you "+c.Hint)
		default:
			p.warn(addressCheck, c.Problem, "only one of the two VMs will start; "+c.Hint)
		}
	}
}

// checkAddressesAtHome shows the addresses that the machine gets back in a failback, and warns of new
// ones that it would take along.
func (p *preflight) checkAddressesAtHome(ctx context.Context) {
	placed := p.target.Dispatcher.Placement(p.id, "")
	if placed == nil {
		return
	}
	var back []addressplan.Change
	for _, c := range placed.Addresses.Addresses() {
		if c.Old != c.New {
			back = append(back, addressplan.Change{Kind: c.Kind, Old: c.New, New: c.Old})
		}
	}
	if len(back) > 0 {
		p.pass(addressCheck, "%s", admin.FormatAddresses(addressChanges(back)))
	}
	p.warnAll(addressCheck, p.target.Dispatcher.FailbackWarnings(ctx, p.id))
}

var _ plan.Addresser = planSite{}

// Addresses implements plan.Addresser.
func (p planSite) Addresses(_ context.Context, m plan.Move, cleanup bool) (out []plan.Address, err error) {
	c := p.target.Node.Catalog()
	g, _ := c.Group(m.Group)
	undoable := g.State == catalog.StateFailoverCommitPending && ownsFailover(m, g, c.Jobs(g.ID))
	staysHere := g.Writer != catalog.SourceWriter(g.Source) && !undoable
	var assigned *addressplan.Assignment
	switch {
	case m.Kind == catalog.RunTest:
		assigned = p.target.Dispatcher.TestAddresses(m.Group, m.Run)
	case cleanup && staysHere:
	case m.Direction == catalog.RunFailback || !m.NoMachine:
		assigned, err = p.target.Dispatcher.LastAddresses(m.Group)
	}
	var missing []string // No script should publish an address that the copy lacks.
	if placed := p.target.Dispatcher.Placement(m.Group, ""); placed != nil && m.Kind != catalog.RunTest && m.Direction != catalog.RunFailback && !cleanup {
		missing = placed.MissingAddresses
	}
	for _, c := range assigned.Addresses() {
		if !slices.Contains(missing, c.New.Addr().String()) {
			out = append(out, plan.Address{Old: c.Old.Addr(), New: c.New.Addr()})
		}
	}
	return out, err
}

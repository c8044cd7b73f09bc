package dispatch

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// Expect records, before a failover, whether the group's machine is to run in the epoch
// that it begins: whichever node ends up with the disks knows then. Other groups pass.
func (d *Dispatcher) Expect(ctx context.Context, id redoubt.GroupID, start bool) error {
	return d.expect(ctx, id, start, false)
}

// ExpectPlanned is Expect for a planned failover, which is cancelled if the VM does not start.
func (d *Dispatcher) ExpectPlanned(ctx context.Context, id redoubt.GroupID, start bool) error {
	return d.expect(ctx, id, start, true)
}

func (d *Dispatcher) expect(ctx context.Context, id redoubt.GroupID, start, tentative bool) error {
	if !IsMachine(d.catalog.DisksEver(id)) {
		return nil
	}
	g, err := d.machine(ctx, id)
	if err != nil {
		return err
	}
	p := d.newPlacement(g, export.ProductionID(g.Epoch+1), g.Epoch+1)
	p.Tentative = tentative
	return amend(ctx, d, placements, p.name(), func(old *Placement) *Placement {
		now, _ := d.catalog.Group(id)
		j, busy := d.catalog.RunningJob(id)
		if failingOver := busy && j.Kind == catalog.JobPlanned && !j.Promoted(); failingOver || now.Epoch != g.Epoch {
			return old // another failover was first
		}
		if !start {
			return nil
		}
		return p
	})
}

// Start has the machine of one of this node's exports started, unless it runs; an empty
// name is production. With a runner other than its own it is moved, as by a power cut.
func (d *Dispatcher) Start(ctx context.Context, id redoubt.GroupID, name, at string) (p *Placement, _ error) {
	g, err := d.machine(ctx, id)
	if err != nil {
		return nil, err
	}
	fresh := d.newPlacement(g, name, 0)
	if _, s := d.serving(id); d.isProductionID(id, name) {
		fresh.Export, fresh.Epoch = export.ProductionID(s.First), s.First
	}
	in := d.instance(fresh)
	switch {
	case in == nil, in.Kind == export.KindFailover && fresh.Epoch == 0:
		return nil, refuse(opStart, id, redoubt.ErrState, "run redoubt failover test, planned or unplanned, which opens the disks and starts the VM", "the VM's disks are not open on this node")
	case at != "" && !slices.Contains(d.Runners(), at):
		return nil, noRunner(at)
	case in.Kind == export.KindTest:
		fresh.Network = testNetwork(cmp.Or(in.Label, fresh.name()))
	case d.failsBack(id):
		return nil, refuse(opStart, id, redoubt.ErrState, "run redoubt job cancel "+string(id)+" to cancel the failback", "a failback of the group is in progress")
	}
	if old := d.Placement(id, in.ID); old != nil && old.Runner != "" && old.movesTo(at) {
		if err := d.mayMove(ctx, old, in, at); err != nil {
			return nil, err
		}
		d.salvage(ctx, old, in)
	}
	var left Placement
	err = amend(ctx, d, placements, fresh.name(), func(old *Placement) *Placement {
		p, left = cmp.Or(old, fresh), Placement{}
		if p.off() {
			p.Addresses, p.AddressesFixed = nil, false
		}
		switch {
		case p.movesTo(at):
			left, p.Pinned = *p, at
			p.disown()
			p.restart(d.o.Now())
		case p.off(), p.State == runner.Crashed, p.State == runner.Failed:
			p.UnprotectedDisk = runner.Finding{} // It no longer holds back powerCycle. The runner reports it again.
			p.restart(d.o.Now())
		}
		return p
	})
	if err != nil {
		return nil, err
	}
	d.remove(ctx, &left)
	return p.inEpoch(in.Epoch), nil
}

// movesTo reports whether an operator has named a runner other than the placement's.
func (p *Placement) movesTo(runner string) bool { return runner != "" && runner != p.Runner }

// mayMove refuses to give a machine up for a runner that could not start it.
func (d *Dispatcher) mayMove(ctx context.Context, p *Placement, in *export.Instance, to string) error {
	if _, err := d.mayLeave(ctx, "move the VM of group", p, false); err != nil {
		return err
	}
	def, err := definitionOf(in)
	if err != nil {
		return err
	}
	m, err := d.Mapping(p.Group)
	if err != nil {
		return err
	}
	if !p.off() {
		m = p.mapping(m)
	}
	m["runner"] = to
	if why := unfit(d.try(ctx, p.Group, def, m, p.Epoch == 0)); why != "" {
		return refuse("move the VM of group", p.Group, redoubt.ErrState, "the VM stays on runner "+p.Runner+"; fix the problem and try again", "%s", why)
	}
	return nil
}

// Await waits until the machine of an export is ready, or says why it will not be. Without
// a placement it returns nothing.
func (d *Dispatcher) Await(ctx context.Context, id redoubt.GroupID, export string) (*Placement, error) {
	return d.await(ctx, id, export, func(p *Placement) bool { return p.State == runner.Ready })
}

// AwaitStart is Await for production, without waiting for the guest to boot.
func (d *Dispatcher) AwaitStart(ctx context.Context, id redoubt.GroupID) error {
	_, err := d.await(ctx, id, "", (*Placement).Runs)
	return err
}

func (d *Dispatcher) await(ctx context.Context, id redoubt.GroupID, export string, reached func(*Placement) bool) (*Placement, error) {
	if err := d.o.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	var last Placement
	// What an earlier attempt came to may be mended by now.
	for began := d.o.Now(); ; {
		p := d.Placement(id, export)
		switch {
		case p == nil && last.Tentative:
			return nil, refuse(opStart, id, redoubt.ErrState, "the failover was cancelled, and the group is back on its host", "%s", cmp.Or(last.Problem, "the VM did not start"))
		case p == nil || reached(p):
			return p, nil
		case !p.pending() && d.o.Now().Sub(began) > 2*slowPoll:
			return p, refuse("wait for the VM of group", id, redoubt.ErrState, p.Hint, "%s", strings.TrimSuffix(string(p.State)+": "+p.Problem, ": "))
		case uptime.Sleep(ctx, fastPoll) != nil:
			return p, context.Cause(ctx)
		}
		last = *p
	}
}

// pending reports whether the outcome of the VM's start is still open.
func (p *Placement) pending() bool {
	return p.Tentative || p.State == runner.Starting || p.State == runner.Booting
}

// removeTime bounds how long the end of an export waits for its runner.
const removeTime = 30 * time.Second

// Remove implements export.Machines. It leaves a VM alone whose disks have only moved.
func (d *Dispatcher) Remove(ctx context.Context, in *export.Instance) {
	if d.movedOn(in) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, removeTime)
	defer cancel()
	for _, p := range d.placed() {
		// The catalog no longer says in which epoch an ended production began.
		earlier := in.Kind == export.KindFailover && p.Epoch != 0 && p.Epoch < in.Epoch
		if p.UUID == in.UUID && (p.Export == in.ID || earlier) {
			// First, so that an order that is on its way gets no definition.
			d.complain(ctx, in.Group, amend(ctx, d, placements, p.name(), func(last *Placement) *Placement { p = cmp.Or(last, p); return nil }))
			d.remove(ctx, p)
		}
	}
}

package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

const (
	maxProblem = 2000 // bytes
	// silence is how long a runner may not answer before that is news: it may be upgraded.
	silence = 30 * time.Second
	// collectEvery bounds what a lost runner takes along of firmware variables and TPM.
	collectEvery = time.Minute
)

// tender brings one machine to where its placement wants it.
type tender struct {
	*Dispatcher
	in        *export.Instance
	turn      sync.Mutex
	looked    time.Time
	heard     time.Time // from its runner
	silent    time.Time // since when its runner has shown no sign of life; zero if it has
	collected time.Time
	failing   time.Time // when a tentative start was first seen to fail
}

// tend works for as long as the export is open and has a placement.
func (t *tender) tend(ctx context.Context) {
	defer t.tended.Delete(t.in)
	for t.look(ctx) && uptime.Sleep(ctx, fastPoll) == nil {
	}
}

func (t *tender) look(ctx context.Context) (goOn bool) {
	t.turn.Lock()
	defer t.turn.Unlock()
	p, err := placements.Get(t.catalog, t.nameOf(t.in))
	if err != nil {
		t.complain(ctx, t.in.Group, err)
		return true
	}
	if p == nil || t.instance(p) != t.in || t.over(p) {
		return false
	}
	if p.State == runner.Starting || p.State == runner.Booting || t.o.Now().Sub(t.looked) >= slowPoll {
		t.complain(ctx, p.Group, t.step(ctx, p))
		t.complain(ctx, p.Group, t.settle(ctx))
		t.looked = t.o.Now()
	}
	return true
}

// holdOff waits until no order for an export's machine is on its way, and lets none begin.
func (d *Dispatcher) holdOff(in *export.Instance) (release func()) {
	t, ok := d.tended.Load(in)
	if !ok {
		return func() {}
	}
	t.(*tender).turn.Lock()
	return t.(*tender).turn.Unlock
}

func (t *tender) step(ctx context.Context, p *Placement) error {
	m, err := t.Mapping(p.Group)
	if err == nil && p.needsAddresses() {
		p, err = t.reserveAddresses(ctx, p)
	}
	if err != nil || p == nil {
		return err
	}
	switch m = p.mapping(m); {
	case p.Halted:
		return t.resume(ctx, p)
	case p.Runner != "" && !p.mayContinue(t.in, t.o.Boot) && !p.off():
		return t.powerCycle(ctx, p, m)
	case p.Runner == "":
		if err := t.place(ctx, p, m); err != nil {
			return t.record(ctx, p, func(p *Placement) { p.fail(runner.Failed, err) })
		}
		return nil
	}
	order := runner.Order{ID: p.ID, Start: p.Start, Group: string(p.Group), Node: netmux.At(t.o.Node.ID(), t.o.Advertise), Exports: t.in.ExportNames(), Test: p.test(), Network: p.Network,
		Mapping: m, NewAddresses: p.newAddresses()}
	if p.Epoch != 0 {
		order.Epoch = t.in.Epoch
		if p.Generation == "" && p.mayContinue(t.in, t.o.Boot) { // An older version has placed the VM.
			t.complain(ctx, p.Group, t.update(ctx, p, func(p *Placement) { p.bind(t.in, t.o.Boot) }))
		}
	}
	report, err := call[runner.Report](ctx, t.Dispatcher, p.Runner, runner.MethodRun, order)
	if err != nil {
		return t.orderFailed(ctx, p, m, err)
	}
	now := t.o.Now()
	t.heard, t.silent = now, time.Time{}
	if seen := (&Placement{Report: report}); p.Tentative && seen.Runs() {
		t.NoteArrival(ctx, p.Group, p.Epoch)
	}
	if p.collects(report.State, now.Sub(t.collected)) {
		t.collected = now
		t.complain(ctx, p.Group, t.collect(ctx, p, t.in)) // for a start at another runner
	}
	return t.record(ctx, p, func(p *Placement) { p.see(report, now, m.ReadyLimit()) })
}

func (t *tender) orderFailed(ctx context.Context, p *Placement, m runner.Mapping, cause error) error {
	replaced, err := t.replaceIfLost(ctx, p, m)
	if replaced || t.o.Now().Sub(t.heard) <= silence {
		return err
	}
	return errors.Join(err, t.unreachable(ctx, p, cause))
}

// update is Dispatcher.update, but changes nothing after the disks have left this tender's export.
func (t *tender) update(ctx context.Context, p *Placement, change func(*Placement)) error {
	return t.Dispatcher.update(ctx, p, func(p *Placement) {
		if !t.movedOn(t.in) {
			change(p)
		}
	})
}

// collects reports whether it is time for collect, when the runner says s.
func (p *Placement) collects(s runner.State, since time.Duration) bool {
	arrived := s != p.State && (s == runner.Ready || s == runner.Off)
	due := (p.State == runner.Ready || p.State == runner.Unproven) && since >= collectEvery
	return p.Epoch != 0 && (arrived || due)
}

// record is update that spares the cluster what is no news.
func (t *tender) record(ctx context.Context, p *Placement, change func(*Placement)) error {
	next := *p
	if change(&next); reflect.DeepEqual(*p, next) {
		return nil
	}
	if next.State != p.State {
		t.o.Logger.Info("VM state changed", "group", string(p.Group), "export", p.Export, "runner", p.Runner, "state", string(next.State), "problem", next.Problem)
	}
	if next.State == runner.Ready && p.Epoch == 0 {
		t.complain(ctx, p.Group, checklist.NoteTest(ctx, t.o.Node, p.Group))
	}
	return t.update(ctx, p, change)
}

// see takes in what the runner reports.
func (p *Placement) see(r runner.Report, now time.Time, limit time.Duration) {
	before := p.Report
	p.Report, p.Hint, p.Problem = r, "", redoubt.Clip(r.Problem, maxProblem)
	if r.Guest != nil {
		if p.Guest = new(r.Guest.Bounded()); p.Guest.NewAddressFiles != nil {
			p.NewAddressFiles, p.MoreFiles = p.Guest.NewAddressFiles, p.Guest.MoreFiles
		}
	}
	p.Tentative = p.Tentative && !p.Runs()
	p.AddressesFixed = p.Addresses != nil && (p.AddressesFixed || p.Runs())
	if r.State == runner.Booting && before.State != runner.Booting && before.State != runner.Unproven {
		p.Started = now
	}
	switch {
	case r.State == runner.Failed:
		if before.State == runner.Failed && redoubt.Clip(before.Problem, 60) == redoubt.Clip(p.Problem, 60) {
			p.Problem = before.Problem // QEMU's words differ by their time
		}
		p.Hint = "the start is retried automatically; to use another runner, run " + p.startIt() + " --runner OTHER"
	case p.Runs() && p.Addresses != nil && len(p.Addresses.Rules) > 0 && !r.HasAddressRules:
		p.State, p.Problem = runner.Unproven, "the VM has its old addresses, because runner "+p.Runner+" has started it without the address rules"
		p.Hint = "shut the VM down and start it again: " + p.startIt()
	case r.State == runner.Ready:
		p.ReadyAfter = cmp.Or(p.ReadyAfter, max(1, now.Sub(p.Asked)))
	case r.State == runner.Booting && r.BootFailed:
		p.State, p.Problem = runner.Unproven, "the boot has failed: "+p.Problem
		p.Hint = "the VM keeps running: repair it at its console on runner " + p.Runner + ", or choose another recovery point"
	case r.State == runner.Booting && now.Sub(p.Started) < limit:
		p.Problem = ""
	case r.State == runner.Booting:
		p.State, p.Problem = runner.Unproven, fmt.Sprintf("the VM did not pass its boot check (%s) within %s: %s", r.Proof, limit, p.Problem)
		p.Hint = "to choose another boot check or allow more time, run redoubt vm map --group " + string(p.Group) + " ready=CHECK ready.limit=TIME"
	case r.State == runner.Crashed && p.restartsAfterCrash(now, limit):
		p.restart(now)
	case r.State == runner.Crashed, r.State == runner.Off:
		p.Hint = "to start the VM again, run " + p.startIt()
	}
}

// restartsAfterCrash reports whether a VM that has crashed is started again now. Only production
// is, and one that has never become ready only once within the limit for its boot.
func (p *Placement) restartsAfterCrash(now time.Time, limit time.Duration) bool {
	mayRetry := p.ReadyAfter != 0 || now.Sub(p.Asked) >= limit
	return p.Epoch != 0 && !p.Halted && mayRetry
}

func (p *Placement) fail(s runner.State, err error) {
	p.WasOff = p.off()
	p.State, p.Problem, p.Hint = s, redoubt.Clip(err.Error(), maxProblem), redoubt.Hint(err)
}

func (p *Placement) test() string {
	if p.Epoch != 0 {
		return ""
	}
	return p.Export
}

func (p *Placement) startIt() string {
	if p.Epoch != 0 {
		return "redoubt vm start " + string(p.Group)
	}
	return "redoubt vm start " + string(p.Group) + " " + p.Export
}

const opStart = "start the VM of group"

// place chooses the runner.
func (t *tender) place(ctx context.Context, p *Placement, m runner.Mapping) error {
	def, err := definitionOf(t.in)
	if err != nil {
		return err
	}
	m["runner"] = cmp.Or(p.Pinned, m["runner"])
	fits := t.try(ctx, p.Group, def, m, p.Epoch == 0)
	if why := unfit(fits); why != "" {
		return refuse(opStart, p.Group, redoubt.ErrState, "the VM's disks are open, and it starts automatically once the problem is fixed", "%s", why)
	}
	return t.assign(ctx, p, fits)
}

// assign gives the VM to the best of the runners, once nothing else uses its disks.
func (t *tender) assign(ctx context.Context, p *Placement, fits []Fit) error {
	if err := t.makeWay(ctx, p); err != nil {
		return err
	}
	t.heard, t.silent = t.o.Now(), time.Time{}
	return t.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		turn := c.Documents(hosts.Kind)[:1] // put as it is: nodes choose one after the other
		placed, err := placements.All(c)
		if err != nil {
			return nil, err
		}
		name, err := choose(p, t.avoidDraining(p, fits), slices.DeleteFunc(placed, t.over), string(t.o.Node.ID()))
		if err != nil {
			return nil, err
		}
		docs, err := placements.Edit(c, p.name(), func(now *Placement) *Placement {
			// After a move, two nodes may be here at once. The second must not give the same ID to another runner.
			if unassigned := now != nil && now.ID == p.ID && now.Runner == ""; unassigned && !now.Halted {
				now.bind(t.in, t.o.Boot)
				now.Runner, now.Report, now.Hint = name, runner.Report{State: runner.Starting}, ""
			}
			return now
		})
		return append(turn, docs...), err
	})
}

// avoidDraining keeps a production VM off the nodes that are being drained, unless no other runner fits.
func (d *Dispatcher) avoidDraining(p *Placement, fits []Fit) []Fit {
	staying := slices.DeleteFunc(slices.Clone(fits), func(f Fit) bool {
		n, known := d.catalog.Node(redoubt.NodeID(f.Runner))
		return len(f.Lacks) > 0 || known && n.State == catalog.NodeDraining
	})
	if p.Epoch == 0 || len(staying) == 0 {
		return fits
	}
	return staying
}

// makeWay ends the machine's predecessors, and refuses disks that still have a user.
func (t *tender) makeWay(ctx context.Context, p *Placement) error {
	for _, old := range t.placed() {
		if old.UUID == p.UUID && old.Epoch != 0 && old.Epoch < p.Epoch {
			t.remove(ctx, old)
		}
	}
	t.cutOff()
	for began := t.o.Now(); slices.ContainsFunc(t.in.Disks, func(d redoubt.Disk) bool { return t.in.Clients(d.Name) > 0 }); {
		if t.o.Now().Sub(began) > 3*slowPoll || uptime.Sleep(ctx, fastPoll) != nil {
			return refuse(opStart, p.Group, redoubt.ErrState, "the VM starts once no other program uses its disks; to see which programs do, run redoubt export list on node "+string(t.o.Node.ID()), "another program is using the VM's disks")
		}
	}
	return nil
}

// choose returns the runner that has the test's network already; else, of those that fit,
// the node with the disks if it has the memory, else the one with most of it.
func choose(p *Placement, fits []Fit, others []*Placement, node string) (string, error) {
	fits = slices.DeleteFunc(slices.Clone(fits), func(f Fit) bool { return len(f.Lacks) > 0 })
	for _, o := range others {
		i := slices.IndexFunc(fits, func(f Fit) bool { return f.Runner == o.Runner })
		neighbour := p.Network != "" && o.Network == p.Network && o.Runner != "" && p.Pinned == ""
		switch {
		case neighbour && i >= 0:
			return o.Runner, nil
		case neighbour:
			return "", refuse(opStart, p.Group, redoubt.ErrState, "find a runner that can run all VMs of the test with redoubt vm check, and select it with redoubt vm map runner=NAME", "the other VMs of this test failover run on runner %s, which cannot run this VM", o.Runner)
		case i >= 0 && o.State == runner.Starting:
			fits[i].Free -= fits[i].Needs // a guess at what that one is about to take
		}
	}
	if slices.ContainsFunc(fits, func(f Fit) bool { return f.Runner == node && f.Free >= 2*f.Needs }) {
		return node, nil
	}
	return slices.MaxFunc(fits, func(a, b Fit) int { return cmp.Compare(a.Free, b.Free) }).Runner, nil
}

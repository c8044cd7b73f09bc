package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// How a copy gets its addresses.
//
// Before the first order, the tender checks the machine's address plan, and records its rules and
// addresses in the placement. Nodes do this one after the other, so of two machines with the same new
// address only the first gets it. The second one's start fails and is retried, while its disks stay open.
//
// Once the copy has run, the record no longer follows the mapping: a restart after a crash and a move
// to another runner keep the addresses. Only "vm start" after a shutdown takes the current rules.

const (
	refreshTime    = 10 * time.Second // see refreshAddresses
	maxWarnedFiles = 4 << 10          // bytes of JSON
)

// homeAddresses has the facts in each machine's newest definition, by the group's UUID, so that every
// node can compare all machines without reading their disks.
var homeAddresses = document.Versioned[readdress.Facts]("machine-home-addresses")

// lastAddresses has what production was last started with, by the group's UUID. It outlasts the
// placement, because the scripts of a failback need it.
var lastAddresses = document.Versioned[addressplan.Assignment]("machine-addresses")

// noteAddresses updates homeAddresses. It commits nothing unless they have changed.
func (d *Dispatcher) noteAddresses(ctx context.Context, g catalog.Group, def *vm.Definition) error {
	if facts := factsOf(def); facts.Origin != "" {
		return put(ctx, d, homeAddresses, g.UUID, &facts)
	}
	return nil
}

func factsOf(def *vm.Definition) readdress.Facts {
	return cmp.Or(def.Observed, &vm.Observed{}).Addresses.Bounded()
}

// refreshAddresses reads the newest definitions of all machines. For one that cannot be read in
// time, the last survey's facts remain.
func (d *Dispatcher) refreshAddresses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	for _, g := range d.catalog.Groups() {
		if protected(g) && ctx.Err() == nil {
			if def, err := d.newestDefinition(ctx, g.ID); err == nil {
				d.complain(ctx, g.ID, d.noteAddresses(ctx, g, def))
			}
		}
	}
}

// addressSite describes the machines for production if network is empty, or else for the test failovers
// in that network. Each of replaced that is not nil stands for the stored mapping of its group.
func (d *Dispatcher) addressSite(network string, replaced ...*Mapped) (site addressplan.Site) {
	all, _ := mappings.All(d.catalog) // One that cannot be read stops only the machines that it applies to, in Mapping.
	values := map[redoubt.GroupID]runner.Mapping{}
	for _, m := range append(all, replaced...) {
		if m != nil {
			values[m.Group] = m.Values
		}
	}
	site.Rules = values[""].AddressRules(network != "")
	for _, g := range d.catalog.Groups() {
		if !IsMachine(d.catalog.DisksEver(g.ID)) {
			continue
		}
		m := addressplan.Machine{Group: g.ID, Rules: merge(values[""], values[g.ID]).AddressRules(network != "")}
		m.Facts, _ = homeAddresses.Value(d.catalog, g.UUID) // the site's health reports a document that cannot be read
		if m.Rules != nil {
			m.OwnRules = values[g.ID].AddressRules(false)
		}
		placed := d.Placements(g.ID)
		if i := slices.IndexFunc(placed, func(p *Placement) bool { return p.Network == network && !p.off() }); i >= 0 {
			m.Copy = placed[i].Addresses
		}
		if protected(g) || len(placed) > 0 {
			site.Machines = append(site.Machines, m)
		}
	}
	return site
}

// anyTest stands for the network of a test failover that has not begun.
const anyTest = "test"

// AddressPlans returns the plan of every machine, for production or for a test failover, as this node knows it.
func (d *Dispatcher) AddressPlans(test bool) ([]addressplan.Plan, error) {
	network := ""
	if test {
		network = anyTest
	}
	return addressplan.Make(d.addressSite(network, nil).Machines)
}

// LastAddresses returns what the group's production copy has, or had in its last failover. It returns
// nil if those addresses are unknown.
func (d *Dispatcher) LastAddresses(id redoubt.GroupID) (*addressplan.Assignment, error) {
	g, _ := d.catalog.Group(id)
	return lastAddresses.Get(d.catalog, g.UUID)
}

// TestAddresses returns what the group's copy has in the test failover with that label, or nil.
func (d *Dispatcher) TestAddresses(id redoubt.GroupID, label string) *addressplan.Assignment {
	for _, p := range d.Placements(id) {
		if p.Network == testNetwork(label) {
			return p.Addresses
		}
	}
	return nil
}

// FailbackWarnings names the files with which the group's production copy would take a new address home.
// A server's copy has reported them, and a VM is asked now.
func (d *Dispatcher) FailbackWarnings(ctx context.Context, id redoubt.GroupID) []string {
	p := d.Placement(id, "")
	if p == nil || p.Addresses == nil || len(p.Addresses.Rules) == 0 {
		return nil
	}
	files := p.NewAddressFiles
	if files == nil && p.Runs() {
		ctx, cancel := context.WithTimeout(ctx, refreshTime)
		defer cancel()
		files, _ = call[[]readdress.Mention](ctx, d, p.Runner, runner.MethodFiles, p.ID) // Without an answer, no file is named.
	}
	files, complete := readdress.BoundMentions(files, maxWarnedFiles)
	home, _ := homeAddresses.Value(d.catalog, p.UUID) // without it, more files are named
	return addressplan.FailbackWarnings(home, files, p.MoreFiles || !complete)
}

// readdressed reports whether the group is failed over, and its copy was started with other addresses than
// the machine has at home. If the addresses at home are unknown, any address rule counts.
func (d *Dispatcher) readdressed(id redoubt.GroupID) bool {
	p := d.Placement(id, "")
	if p == nil || p.Addresses == nil || len(p.Addresses.Rules) == 0 {
		return false
	}
	own := p.Addresses.Addresses()
	return len(own) == 0 || !slices.ContainsFunc(own, func(c addressplan.Change) bool { return !c.Moves() })
}

// addressConflict describes a conflict that the group's rules cause, or returns "".
func (d *Dispatcher) addressConflict(id redoubt.GroupID, m runner.Mapping) string {
	if m.AddressRules(false) == nil {
		return ""
	}
	plans, _ := d.AddressPlans(false) // the runners report rules that cannot be read
	for _, p := range plans {
		for _, c := range p.Conflicts {
			if p.Group == id && c.Change.Moves() {
				return c.Problem + ": " + c.Hint
			}
		}
	}
	return ""
}

// needsAddresses reports whether the copy is about to be started with the current rules.
func (p *Placement) needsAddresses() bool {
	starting := p.State == runner.Starting || p.State == runner.Failed
	return starting && !p.Halted && (p.Addresses == nil || !p.AddressesFixed)
}

// mapping returns m with the address rules that are recorded for the copy. A placement that an earlier version stored has none.
func (p *Placement) mapping(m runner.Mapping) runner.Mapping {
	if p.Addresses == nil {
		return m
	}
	return m.WithAddressRules(p.Addresses.Rules)
}

// newAddresses returns runner.Order.NewAddresses.
func (p *Placement) newAddresses() (out []string) {
	for _, c := range p.Addresses.Addresses() {
		if c.Moves() {
			out = append(out, c.New.Addr().String())
		}
	}
	return out
}

// takeAddresses gives the placement the addresses in its plan. If it must not have them, it fails the start and reports false.
func (p *Placement) takeAddresses(plan addressplan.Plan) bool {
	p.Addresses, p.AddressesFixed, p.NewAddressFiles, p.MoreFiles = nil, false, nil, false
	for _, c := range plan.Conflicts {
		if c.Blocks {
			p.fail(runner.Failed, refuse(opStart, p.Group, redoubt.ErrState, c.Hint+"; the VM's disks are open, and it then starts automatically", "%s", c.Problem))
			return false
		}
	}
	p.Addresses = &plan.Next
	return true
}

// planFor returns the plan of the machine that the tender is about to start. It goes by the definition on
// the export, because an earlier recovery point may have other addresses than the newest.
func (t *tender) planFor(p *Placement, def *vm.Definition) (addressplan.Plan, error) {
	machines := t.addressSite(p.Network, nil).Machines
	i := slices.IndexFunc(machines, func(m addressplan.Machine) bool { return m.Group == p.Group })
	if i < 0 {
		return addressplan.Plan{}, refuse(opStart, p.Group, redoubt.ErrState, "", "the group is no longer protected")
	}
	if facts := factsOf(def); facts.Origin != "" {
		machines[i].Facts = facts
	}
	plans, err := addressplan.Make(machines)
	if err != nil {
		return addressplan.Plan{}, err
	}
	return plans[i], nil
}

// reserveAddresses commits takeAddresses. It returns the new placement, or nil if the copy must not start now.
func (t *tender) reserveAddresses(ctx context.Context, p *Placement) (reserved *Placement, _ error) {
	def, err := definitionOf(t.in)
	if err != nil {
		return nil, t.record(ctx, p, func(p *Placement) { p.fail(runner.Failed, err) })
	}
	err = t.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		reserved = nil
		turn := addressTurn(c)
		plan, err := t.planFor(p, def)
		docs, unreadable := placements.Edit(c, p.name(), func(now *Placement) *Placement {
			switch same := now != nil && now.ID == p.ID && now.Start == p.Start; {
			case !same, !now.needsAddresses(), t.movedOn(t.in):
			case err != nil:
				now.fail(runner.Failed, err)
			case now.takeAddresses(plan):
				reserved = now
			}
			return now
		})
		if len(docs) == 0 || reserved == nil {
			return docs, unreadable
		}
		if len(reserved.Addresses.Rules) > 0 { // Without rules, the copy takes no address from another machine.
			docs = append(docs, turn)
		}
		if p.Epoch == 0 {
			return docs, nil
		}
		last := reserved.Addresses
		if len(last.Changes) == 0 {
			last = nil
		}
		kept, err := lastAddresses.Put(c, p.UUID, last)
		return append(docs, kept...), err
	})
	return reserved, err
}

// addressTurn returns a document that every decision about addresses commits. If two nodes decide at
// once, one of them has to decide again. Call it before reading anything else.
func addressTurn(c *catalog.Catalog) catalog.Document {
	turn := c.Document(addressTurns.Kind, allGroups)
	turn.Body, _ = addressTurns.Encode(new(true)) // a bool can always be encoded
	return turn
}

var addressTurns = document.Versioned[bool]("machine-address-turn")

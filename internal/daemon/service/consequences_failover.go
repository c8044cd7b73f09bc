package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/server/vmfailback"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The rules of failovers, failbacks and tests. The functions named of... give the same result on any
// node, because CheckFailover and the rules of plans use them too.

const (
	// disasterPatience is how long an unplanned failover waits to learn whether its writer still answers.
	disasterPatience = time.Second
	// silenceMemory is how long it does not wait again for a host that has not answered.
	silenceMemory = 3 * time.Second
)

func init() {
	addRule("PlannedFailover", func(s *Service, ctx context.Context, r *adminv1.PlannedFailoverRequest) ([]*adminv1.Consequence, error) {
		return s.ifAllowed(ctx, r, catalog.JobPlanned, s.ofPlanned(ctx, s.groupNamed(r)))
	})
	addRule("UnplannedFailover", func(s *Service, ctx context.Context, r *adminv1.UnplannedFailoverRequest) ([]*adminv1.Consequence, error) {
		return s.ifAllowed(ctx, r, catalog.JobUnplanned, s.ofUnplanned(ctx, s.groupNamed(r)))
	})
	addRule("ChangeRecoveryPoint", func(s *Service, ctx context.Context, r *adminv1.ChangeRecoveryPointRequest) ([]*adminv1.Consequence, error) {
		return s.ifAllowed(ctx, r, catalog.JobChange, s.ofChange(ctx, s.groupNamed(r)))
	})
	addRule("CancelFailover", func(s *Service, ctx context.Context, r *adminv1.CancelFailoverRequest) ([]*adminv1.Consequence, error) {
		if r.GetForce() {
			return s.ofForcedResume(redoubt.GroupID(r.GetGroup())), nil
		}
		return s.ofCancel(ctx, s.groupNamed(r)), nil
	})
	addRule("ReverseReplicate", func(s *Service, ctx context.Context, r *adminv1.ReverseReplicateRequest) ([]*adminv1.Consequence, error) {
		g := s.groupNamed(r)
		if g.State != catalog.StateFailedOver {
			return nil, nil
		}
		list, err := s.ofRescue(ctx, g)
		if err == nil && !acceptsAll(ctx, list...) {
			err = s.checkRescue(ctx, g.ID) // Accepting would not help.
		}
		return list, err
	})
	addRule("Failback", func(s *Service, ctx context.Context, r *adminv1.FailbackRequest) ([]*adminv1.Consequence, error) {
		return s.ifAllowed(ctx, r, catalog.JobFailback, s.ofFailback(ctx, s.groupNamed(r), r.GetNoMachine()))
	})
	addRule("StartVMFailback", func(s *Service, ctx context.Context, r *adminv1.StartVMFailbackRequest) ([]*adminv1.Consequence, error) {
		return s.ofAllSteps(ctx, s.groupNamed(r), r.GetNoMachine(), r.GetCreateVm())
	})
	addRule("Rollback", (*Service).ofRollback)
	addRule("StartMachine", (*Service).ofStartMachine)
	addRule("CleanupTest", func(s *Service, ctx context.Context, r *adminv1.CleanupTestRequest) ([]*adminv1.Consequence, error) {
		nodes := []redoubt.NodeID{redoubt.NodeID(s.failovers.node.Name)}
		if r.GetId() == "" && r.GetLabel() == "" {
			nodes = s.nodesWithTests(redoubt.GroupID(r.GetGroup()))
		}
		return s.ofCleanup(ctx, r, nodes), nil
	})
}

// groupNamed returns the group of a request. That of a missing group has no ID and no writer.
func (s *failovers) groupNamed(r interface{ GetGroup() string }) catalog.Group {
	g, _ := s.target.Node.Catalog().Group(redoubt.GroupID(r.GetGroup()))
	return g
}

// ifAllowed returns list, unless it would refuse an operation that the group's state rules out
// anyway. Accepting would not help then, so it returns that refusal.
func (s *failovers) ifAllowed(ctx context.Context, r interface{ GetGroup() string }, kind catalog.JobKind, list []*adminv1.Consequence) ([]*adminv1.Consequence, error) {
	if acceptsAll(ctx, list...) {
		return list, nil
	}
	if err := s.target.Exports.CheckState(ctx, redoubt.GroupID(r.GetGroup()), kind); errors.Is(err, redoubt.ErrState) {
		return nil, err
	}
	return list, nil
}

// concerning returns c as a list, with its group and place set.
func concerning(g catalog.Group, place string, c *adminv1.Consequence) []*adminv1.Consequence {
	c.Group, c.Place = string(g.ID), place
	return []*adminv1.Consequence{c}
}

func (s *failovers) isServer(g catalog.Group) bool {
	d, _ := register.Description(s.target.Node.Catalog(), g) // Health reports an unreadable description.
	return d != nil
}

// ofPlanned finds no clients on a host that does not answer. The host checks them before it stops the writes.
func (s *failovers) ofPlanned(ctx context.Context, g catalog.Group) []*adminv1.Consequence {
	if !states.Writer(g.Writer).IsHost() {
		return nil
	}
	list := onceSettled(ctx, func() []*adminv1.Consequence {
		r, _ := callHost(ctx, s.peers, inUsePatience, client.ListExports, &adminv1.ListExportsRequest{Group: string(g.ID)})
		return plannedClients(r.GetExports(), dispatch.IsMachine(g.Disks))
	})
	list = append(list, s.keptAttack(g)...)
	if !s.isServer(g) {
		return list
	}
	if n := s.peers.askHost(ctx, g, inUsePatience).GetMachine().GetBadBlocks(); n > 0 {
		c := loss(admin.KindWrites, fmt.Sprint(g.UUID, "/bad-blocks/", n),
			fmt.Sprintf("server %s cannot read %d of its blocks of 4 KiB, so the copy gets their earlier content, or zeros", g.Source, n),
			"run redoubt status "+string(g.ID)+" to see the sectors, and restore the files that they belong to")
		c.Count = uint64(n)
		list = append(list, concerning(g, g.Source, c)...)
	}
	return list
}

// keptAttack says that a planned failover does not undo a suspected attack.
func (s *failovers) keptAttack(g catalog.Group) []*adminv1.Consequence {
	if len(s.target.suspicionReasons(g.ID)) == 0 {
		return nil
	}
	return concerning(g, g.Source, loss(admin.KindIrreversible, g.UUID+"/suspicion",
		"ransomware may be encrypting the disks of group "+string(g.ID)+", and a planned failover keeps everything that it has written",
		fmt.Sprintf("to go back to before the attack, run `redoubt failover unplanned %s --at latest-clean`", g.ID)))
}

// askHost returns the host's own view of a group, or nil if it has none or does not answer in time.
func (p *peers) askHost(ctx context.Context, g catalog.Group, patience time.Duration) *adminv1.Group {
	r, _ := callHost(ctx, p, patience, client.GetStatus, &adminv1.GetStatusRequest{Group: string(g.ID)})
	for _, view := range r.GetGroups() {
		if view.Role == states.RoleSource && view.Uuid == g.UUID {
			return view
		}
	}
	return nil
}

// askHostInDisaster is askHost for a host that may be gone.
func (p *peers) askHostInDisaster(ctx context.Context, g catalog.Group) *adminv1.Group {
	if p.silent.has(g.Source) {
		return nil
	}
	began := time.Now()
	view := p.askHost(ctx, g, disasterPatience)
	if view == nil && time.Since(began) >= disasterPatience {
		p.silent.note(g.Source)
	}
	return view
}

// silentHosts remembers when hosts last let a question time out, so that a preview, the call and
// the steps of a plan do not each wait for a host that is gone.
type silentHosts struct{ since sync.Map }

func (h *silentHosts) note(host string) { h.since.Store(host, time.Now()) }

func (h *silentHosts) has(host string) bool {
	at, ok := h.since.Load(host)
	return ok && time.Since(at.(time.Time)) < silenceMemory
}

// ofUnplanned returns nothing unless the group's writer answers now. Its last heartbeat does not
// count, because it may have died since.
func (s *failovers) ofUnplanned(ctx context.Context, g catalog.Group) []*adminv1.Consequence {
	return onceSettled(ctx, func() []*adminv1.Consequence {
		if !states.Writer(g.Writer).IsHost() {
			return replacedClients(s.productionOf(ctx, g, disasterPatience))
		}
		if view := s.peers.askHostInDisaster(ctx, g); view != nil {
			return s.takenFromHost(ctx, g, view)
		}
		return nil
	})
}

// takenFromHost returns what an unplanned failover does to a host that has answered with view.
func (s *failovers) takenFromHost(ctx context.Context, g catalog.Group, view *adminv1.Group) (list []*adminv1.Consequence) {
	advice := s.insteadOfUnplanned(g.ID)
	switch state := view.GetMachine().GetState(); {
	case !slices.Contains([]string{"", states.VMOff, states.VMMissing, states.VMUnknown}, state):
		text := fmt.Sprintf("the machine of group %s is still %s on %s, and an unplanned failover takes its disks away", g.ID, state, g.Source)
		list = concerning(g, g.Source, loss(admin.KindClients, g.UUID+"/machine", text, advice))
	case slices.ContainsFunc(view.Disks, func(d *adminv1.Disk) bool { return d.Clients > 0 }):
		x := &adminv1.Export{Id: view.Id, Group: view.Id, Node: g.Source, Disks: view.Disks} // The status does not name the clients.
		named, _ := callHost(ctx, s.peers, disasterPatience, client.ListExports, &adminv1.ListExportsRequest{Group: view.Id})
		if all := named.GetExports(); len(all) > 0 && all[0].Kind == "production" {
			x = all[0]
		}
		for _, d := range x.Disks {
			list = append(list, cutOff(x, d, "an unplanned failover takes the disk away from these clients", advice)...)
		}
	}
	stored := s.groupNamed(&adminv1.GetStatusRequest{Group: view.Id}).Committed.LSN // It is read after the host's answer.
	if head := admin.ToPosition(view.Head); head.Epoch == g.Epoch && head.LSN > stored {
		c := loss(admin.KindWrites, fmt.Sprint(g.UUID, "/unreplicated/", g.Epoch),
			fmt.Sprintf("host %s has %d writes to group %s that are not replicated yet, and production would lack them", g.Source, head.LSN-stored, g.ID), advice)
		c.Count, c.Bytes = uint64(head.LSN-stored), view.LagBytes
		list = append(list, concerning(g, g.Source, c)...)
	}
	if list == nil {
		list = concerning(g, g.Source, notice(fmt.Sprintf("host %s of group %s is still running, and an unplanned failover makes its disks read-only", g.Source, g.ID)))
		list[0].Hint = advice
	}
	return list
}

// ofReplacing returns what happens when the production disks at this site are closed. kept says what
// becomes of their data.
func (s *failovers) ofReplacing(ctx context.Context, g catalog.Group, kept string) []*adminv1.Consequence {
	node, ok := states.Writer(g.Writer).Node()
	if !ok {
		return nil
	}
	patience := inUsePatience
	if s.peers.silentWriter(g.Writer) != "" {
		patience = disasterPatience
	}
	list := onceSettled(ctx, func() []*adminv1.Consequence { return replacedClients(s.productionOf(ctx, g, patience)) })
	since := time.Unix(0, g.PromotedAt).UTC().Format(time.RFC3339)
	return append(list, concerning(g, node, notice(fmt.Sprintf("this removes from production what was written to %s on %s since the failover at %s; %s", g.ID, node, since, kept)))...)
}

func (s *failovers) ofChange(ctx context.Context, g catalog.Group) []*adminv1.Consequence {
	return s.ofReplacing(ctx, g, "the writes after the new recovery point are kept as a branch")
}

func (s *failovers) ofCancel(ctx context.Context, g catalog.Group) []*adminv1.Consequence {
	if g.State != catalog.StateFailoverCommitPending { // At most a job is called off.
		return nil
	}
	return s.ofReplacing(ctx, g, "those writes remain as recovery points until retention prunes them")
}

// ofForcedResume is for hosts.
func (s *failovers) ofForcedResume(id redoubt.GroupID) []*adminv1.Consequence {
	if g := protectedHere(s.source, id); g == nil || g.Status().Stopped == nil {
		return nil
	}
	c := loss(admin.KindWrites, string(id)+"/forced", "if the secondary site has already taken over group "+string(id)+", production will lack what this host writes from now on", "")
	return forced(concerning(catalog.Group{ID: id}, s.node.Name, c))
}

// ofFailback returns nothing if a failback is under way, because a further call only waits for it.
func (s *failovers) ofFailback(ctx context.Context, g catalog.Group, noMachine bool) []*adminv1.Consequence {
	j, running := s.target.Node.Catalog().RunningJob(g.ID)
	if !states.Writer(g.Writer).IsNode() || running && j.Kind == catalog.JobFailback {
		return nil
	}
	list := onceSettled(ctx, func() []*adminv1.Consequence {
		return failbackClients(s.productionOf(ctx, g, inUsePatience), !noMachine)
	})
	if s.target.Dispatcher.Placement(g.ID, "") != nil {
		for _, text := range s.target.Dispatcher.FailbackWarnings(ctx, g.ID) {
			list = append(list, concerning(g, "", notice(text))...)
		}
	}
	return list
}

// ofAllSteps returns the consequences of a failback that first commits and replicates back, as far
// as needed, and that may boot a rescue system through vCenter.
func (s *failovers) ofAllSteps(ctx context.Context, g catalog.Group, noMachine, createVM bool) ([]*adminv1.Consequence, error) {
	j, _ := vmfailback.Get(s.target.Node.Catalog(), g) // The failback reports an unreadable document.
	if !states.Writer(g.Writer).IsNode() || j.Active() && !j.Stopping() {
		return nil, nil
	}
	list := s.ofFailback(ctx, g, noMachine)
	if record, byHand, _ := s.failbackVM(ctx, g); record != nil && byHand == "" { // The failback reports an error.
		p := &preflight{failovers: s, id: g.ID, g: g, request: &adminv1.CheckFailoverRequest{CreateVm: true}, vm: &adminv1.FailbackVM{}}
		if createVM {
			p.checkVCenter(ctx, record)
		}
		if p.vm.Gone { // There are no disks to overwrite.
			for _, text := range p.warnings() {
				list = append(list, concerning(g, "", notice(text))...)
			}
			return list, nil
		}
		list = append(list, concerning(g, "", notice("VM "+record.Path+" is powered off if it runs, and its disks are overwritten"))...)
	}
	lost, err := s.ofRescue(ctx, g)
	return append(list, lost...), err
}

// ofRescue returns the writes that reverse replication to a server destroys. Unlike a host, a
// rescue system does not save them as a branch.
func (s *failovers) ofRescue(ctx context.Context, g catalog.Group) ([]*adminv1.Consequence, error) {
	notYetOverwritten := g.State == catalog.StateFailoverCommitPending || g.State == catalog.StateFailedOver
	lostNothing := s.target.Node.Catalog().PlannedEpoch(g.ID) == g.Epoch
	if !notYetOverwritten || lostNothing || !s.isServer(g) {
		return nil, nil
	}
	r, err := s.receipts.GetLossReceipt(ctx, &adminv1.GetLossReceiptRequest{Group: string(g.ID), MaxWrites: 1})
	if err != nil {
		return nil, err
	}
	if !showsLoss(r.Receipt) {
		return nil, nil
	}
	c := loss(admin.KindWrites, fmt.Sprint(g.UUID, "/rescue/", export.ServingOf(s.target.Node.Catalog(), g).First),
		"the rescue system overwrites the disks of server "+g.Source+", which may have the only copy of the writes that its unplanned failover lost",
		"run redoubt failover receipt "+string(g.ID)+", and first copy what you need from the server's old disks")
	c.Count, c.Bytes, c.Oldest = r.Receipt.Records, r.Receipt.Bytes, r.Receipt.UnknownSince
	return concerning(g, g.Source, c), nil
}

// showsLoss reports whether a receipt lists lost writes, or cannot rule them out.
func showsLoss(r *adminv1.LossReceipt) bool { return r.GetRecords() > 0 || !r.GetComplete() }

// ofRollback names no clients, because a rollback refuses disks that are in use.
func (s *Service) ofRollback(ctx context.Context, r *adminv1.RollbackRequest) ([]*adminv1.Consequence, error) {
	if r.GetPoint() == "" {
		return nil, nil
	}
	point, err := s.ResolvePoint(ctx, &adminv1.ResolvePointRequest{Group: r.GetGroup(), Point: r.GetPoint(), BeforeFailover: true})
	if err != nil {
		return nil, err
	}
	return s.ofRollbackTo(ctx, s.groupNamed(r), point.Point, point.GetTime().AsTime())
}

func (s *failovers) ofRollbackTo(ctx context.Context, g catalog.Group, point string, at time.Time) ([]*adminv1.Consequence, error) {
	list := concerning(g, g.Source, notice(fmt.Sprintf("this overwrites the disks of %s on %s with recovery point %s from %s; the replaced data is kept as a branch",
		g.ID, g.Source, point, at.UTC().Format(time.RFC3339))))
	lost, err := s.ofRescue(ctx, g)
	return append(list, lost...), err
}

// ofStartMachine returns the loss of a production VM that is given to another runner while it runs.
func (s *Service) ofStartMachine(_ context.Context, r *adminv1.StartMachineRequest) ([]*adminv1.Consequence, error) {
	p := placementInfo(s.router.target.Dispatcher.Placement(redoubt.GroupID(r.GetGroup()), r.GetExport()))
	if moves := r.GetRunner() != "" && r.GetRunner() != p.GetRunner(); !moves || p.GetKind() != string(export.KindFailover) {
		return nil, nil
	}
	return poweredOff(&adminv1.Export{Id: p.Export, Group: r.GetGroup(), Placement: p}), nil
}

// nodesWithTests returns this node, and those that have a test failover of the group.
func (s *failovers) nodesWithTests(id redoubt.GroupID) []redoubt.NodeID {
	nodes := []redoubt.NodeID{redoubt.NodeID(s.node.Name)}
	for _, p := range s.target.Node.Catalog().Retention(id).Pins {
		if at, test := export.TestNode(p.Name); p.Kind == timeline.PinExport && test && !slices.Contains(nodes, at) {
			nodes = append(nodes, at)
		}
	}
	return nodes
}

// ofCleanup returns the writes and clients of the tests that a request names on these nodes. Their own VMs do not count.
func (s *failovers) ofCleanup(ctx context.Context, r *adminv1.CleanupTestRequest, nodes []redoubt.NodeID) []*adminv1.Consequence {
	named := func(x *adminv1.Export) bool {
		if r.GetLabel() != "" {
			return x.Label == r.GetLabel()
		}
		return r.GetId() == "" || x.Id == r.GetId()
	}
	return onceSettled(ctx, func() (list []*adminv1.Consequence) {
		all := askEach(nodes, len(nodes), func(node redoubt.NodeID) []*adminv1.Export {
			return s.exportsOn(ctx, node, redoubt.GroupID(r.GetGroup()), inUsePatience)
		})
		for _, x := range slices.Concat(all...) {
			if x.Kind != string(export.KindTest) || !named(x) {
				continue
			}
			for _, d := range usedByOthers(x) {
				list = append(list, cutOff(x, d, "cleaning up test failover "+x.Id+" disconnects these clients, and deletes what they have written", stopClientsHint)...)
			}
			if x.OverlayBytes > 0 { // A test is disposable, so this needs no acceptance.
				c := notice("what was written to test failover " + x.Id + " is discarded")
				c.Group, c.Place = x.Group, x.Node
				list = append(list, c)
			}
		}
		return list
	})
}

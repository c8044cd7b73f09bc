package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
)

const (
	// reconnectWait is how long a check waits for a host that does not answer.
	reconnectWait = 10 * time.Second
)

// checkState checks that the group's state allows the operation. It returns an error if the state
// cannot be read.
func (p *preflight) checkState(ctx context.Context) error {
	if p.kind == catalog.JobFailback {
		if err := p.writerAnswers(p.id); err != nil {
			p.fail("node", err)
			return nil
		}
		j, running := p.target.Node.Catalog().RunningJob(p.id)
		p.joins = running && j.Kind == catalog.JobFailback
	}
	err := p.target.Exports.CheckState(ctx, p.id, p.kind)
	p.g, _ = p.target.Node.Catalog().Group(p.id)
	if p.kind == catalog.JobFailback && p.request.GetAllSteps() && errors.Is(err, redoubt.ErrState) &&
		(p.g.State == catalog.StateFailoverCommitPending || p.g.State == catalog.StateFailedOver) {
		err = nil
	}
	switch {
	case err == nil:
		p.pass("state", "the group's state is %s", p.g.State)
	case errors.Is(err, redoubt.ErrState):
		p.fail("state", err)
	default:
		return err
	}
	return nil
}

// checkNode checks that this node may begin a job.
func (p *preflight) checkNode(context.Context) {
	name := p.node.Name
	n, _ := p.target.Node.Catalog().Node(redoubt.NodeID(name))
	undrain := "run redoubt node drain " + name + " --cancel, and drain the node again after the operation"
	switch {
	case n.State == catalog.NodeActive || p.joins:
		p.pass("node", "node %s can carry out the operation", name)
	case n.State != catalog.NodeDraining:
		p.refuse("node", redoubt.ErrState, "node "+name+" is not active", "run `redoubt node list` to see the node's state")
	case p.kind == catalog.JobFailback:
		p.refuse("node", redoubt.ErrState, "node "+name+" serves the production disks and is draining, so it cannot start reverse replication or a failback of these failed-over disks",
			"wait until the drain has moved the disks to another node, or "+undrain)
	default:
		p.refuse("node", redoubt.ErrState, "node "+name+" is draining", "choose another node with --node, or "+undrain)
	}
}

// checkRoom only warns, because the failover may still find room by giving up reserved space.
func (p *preflight) checkRoom(context.Context) {
	const hint = "free some disk space on that node, or choose another node with --node"
	switch free, needed, err := p.target.Exports.Room(); {
	case err != nil:
		p.warn("room", err.Error(), hint)
	case free < needed:
		p.warn("room", fmt.Sprintf("%s has %s free and needs %s: the failover is refused unless the node can make up the difference from space that it has reserved for shards", p.node.Name, admin.FormatSize(free), admin.FormatSize(needed)), hint)
	default:
		p.pass("room", "%s has %s free", p.node.Name, admin.FormatSize(free))
	}
}

// checkCopies keeps production from leaving the host for a copy that is wrong or unreadable.
func (p *preflight) checkCopies(ctx context.Context) {
	err := p.target.Exports.CheckCopies(p.g)
	if err == nil {
		retryFor(ctx, reconnectWait, func() bool {
			err = p.target.Exports.CheckNewest(ctx, p.g, false)
			return err == nil || errors.Is(err, redoubt.ErrCorrupt)
		})
	}
	if err != nil {
		p.fail("copies", err)
		return
	}
	if warning := target.DamageWarning(p.target.Node.Catalog(), p.id, p.g.Committed); warning != "" {
		p.refuse("copies", redoubt.ErrState, warning, admin.DamageHint(string(p.id)))
		return
	}
	if standing, _ := p.target.Store.Verified(&p.g); standing.Trust.State == trust.InDoubt {
		p.warn("copies", "the host's disks must be verified first: "+standing.Trust.Cause, "the failover is refused unless that ends soon; run redoubt verify "+string(p.id)+" --changed to wait for it")
		return
	}
	p.pass("copies", "no difference between the disks at the two sites is on record (this check does not compare them)")
}

// checkSource checks that the source replicates, without which the job would wait for it, and that
// this node can connect to it, without which production could not return.
func (p *preflight) checkSource(ctx context.Context) {
	_, _, before := p.target.Store.Head(p.id)
	unreachable := p.peers.probeSource(ctx, p.g)
	heard := retryFor(ctx, reconnectWait, func() bool {
		_, _, last := p.target.Store.Head(p.id)
		// A source that takes no connection may have stopped since its last heartbeat.
		return !last.Equal(before) || unreachable == nil && time.Since(last) < contactFresh
	})
	if heard && unreachable != nil {
		unreachable = p.peers.probeSource(ctx, p.g) // It may have been restarting.
	}
	if !heard && (unreachable != nil || !p.sourceSaysConnected(ctx)) {
		p.refuse("source", redoubt.ErrUnavailable, "host "+p.g.Source+" is not in contact with the secondary site",
			"run redoubt status on that host; if the host is lost, run redoubt failover unplanned "+string(p.id))
		return
	}
	p.pass("source", "%s is replicating", p.g.Source)
	if unreachable != nil {
		t := unreachableHost(p.node.Name, p.g.Source, p.g.SourceAddr, unreachable)
		p.warn("reachable", t.Text, t.Hint)
		return
	}
	p.pass("reachable", "%s can connect to %s at %s, as a failback requires", p.node.Name, p.g.Source, p.g.SourceAddr)
	p.checkClients(ctx)
}

// checkClients lists the clients that the operation cuts off.
func (p *preflight) checkClients(ctx context.Context) {
	list, _ := p.consequences(ctx) // CheckFailover returns the error.
	for _, c := range list {
		switch {
		case c.Kind != admin.KindClients:
		case c.NeedsAcceptance:
			p.warn("clients", c.Text, c.Hint)
		default:
			p.pass("clients", "%s", c.Text)
		}
	}
}

// sourceSaysConnected asks the source about its stream, whose heartbeats a slow link can delay.
func (p *preflight) sourceSaysConnected(ctx context.Context) bool {
	r, err := callHost(ctx, p.peers, inUsePatience, client.GetStatus, &adminv1.GetStatusRequest{Group: string(p.id)})
	return err == nil && len(r.Groups) > 0 && r.Groups[0].GetLink().GetConnected()
}

func (p *preflight) checkPoint(ctx context.Context) {
	at, err := admin.ToPoint(p.request.GetPoint())
	if err != nil {
		p.fail("point", err)
		return
	}
	point, err := p.target.Exports.CheckPoint(ctx, p.g, at, false, export.Choices{AllowUnreadable: p.request.GetAllowUnreadable()})
	if err != nil {
		p.fail("point", err)
		return
	}
	p.point = point.Position
	p.pointTime = point.Time
	p.pass("point", "recovery point %s, written at %s", point.Position, point.Time.UTC().Format(time.RFC3339))
	p.warnAll("point", point.Warnings)
	p.warnAll("point", p.target.contentWarnings(ctx, p.id, point.Position))
}

func (p *preflight) checkLoss(context.Context) { p.warnAll("loss", p.possibleLoss(p.id)) }

// checkProduction checks that production is open here and can be replicated.
func (p *preflight) checkProduction(ctx context.Context) {
	if p.joins {
		return
	}
	var err error
	retryFor(ctx, reconnectWait, func() bool {
		err = p.target.Exports.CheckProduction(p.id)
		return !errors.Is(err, redoubt.ErrNotFound) // After a restart, production takes a moment to open.
	})
	if err != nil {
		p.fail("production", err)
		return
	}
	p.pass("production", "the failed-over disks are open on %s", p.node.Name)
}

// checkOldPrimary checks that the old primary can be reached, and says how far it is.
func (p *preflight) checkOldPrimary(ctx context.Context) {
	if !p.joins {
		if err := p.oldPrimaryAnswers(ctx, p.g); err != nil {
			p.fail("reachable", err)
			return
		}
		p.pass("reachable", "%s can connect to %s at %s", p.node.Name, p.g.Source, p.g.SourceAddr)
		var err error
		if !retryFor(ctx, reconnectWait, func() bool { _, err = p.readAtHost(ctx, p.id); return err == nil }) {
			p.fail("copies", &redoubt.Error{Op: p.op(), Object: string(p.id), Err: fmt.Errorf("host %s cannot read its disks: %w", p.g.Source, err), Hint: "run redoubt status on that host"})
			return
		}
	}
	hostAccepts := p.joins || retryFor(ctx, reconnectWait, func() bool {
		here, _ := p.target.Exports.Production(p.id)
		return here.Reverse == nil || here.Reverse.Connected || !errors.Is(here.Reverse.LastError, redoubt.ErrState)
	})
	switch here, _ := p.target.Exports.Production(p.id); {
	case !hostAccepts && here.Reverse != nil && here.Reverse.LastError != nil:
		p.fail("copies", here.Reverse.LastError)
	case p.request.GetUnproven():
		p.warn("copies", "the failback may finish without verifying that the host's disks match the failed-over disks at the secondary site", "run redoubt verify "+string(p.id))
	case here.Reverse != nil && here.Reverse.Proof.Err != nil:
		err := here.Reverse.Proof.Err
		p.warn("copies", "the failback must verify that both sites have the same data, and the last attempt failed: "+err.Error(), redoubt.Hint(err))
	case here.Reverse != nil && here.Reverse.InSync:
		p.pass("copies", "the host's disks are verified and nearly up to date")
	default:
		p.pass("copies", "the failback will first wait until the host has caught up and its disks are verified")
	}
}

// oldPrimaryAnswers refuses a failback to a host that this node cannot connect to.
func (s *failovers) oldPrimaryAnswers(ctx context.Context, g catalog.Group) error {
	if err := s.checkRescue(ctx, g.ID); err != nil {
		return err
	}
	var err error
	if retryFor(ctx, reconnectWait, func() bool { err = s.peers.probeSource(ctx, g); return err == nil }) {
		return nil
	}
	return &redoubt.Error{Op: "start the failback of", Object: string(g.ID), Err: redoubt.NewRemoteError("host "+g.Source+" does not respond: "+err.Error(), redoubt.ErrUnavailable),
		Hint: "start redoubtd on that host; if it is already running, " + unreachableHost(s.node.Name, g.Source, g.SourceAddr, err).Hint}
}

// retryFor calls ok until it returns true, for a limited time, and returns its last result. It
// keeps a check from failing on a daemon that is restarting, or on a report that is on its way.
func retryFor(ctx context.Context, limit time.Duration, ok func() bool) bool {
	for began := time.Now(); !ok(); {
		if time.Since(began) >= limit || uptime.Sleep(ctx, 250*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	opMove = "move the production disks of group"

	// moveTimeout is how long a move waits for the history to make progress, and for the catalog.
	moveTimeout = 10 * time.Second
	// safeWait replaces it if the new node is the standby, whose log can take the writes instead.
	safeWait = 2 * time.Second
	// slowdown is how long writes are held at a time while a move waits for a backlog to be stored.
	slowdown = 200 * time.Millisecond
	// hostWait is how long paused clients wait for the host to receive the last writes too.
	hostWait = 300 * time.Millisecond
)

var errMoving = fmt.Errorf("the disks are moving to another node: %w", redoubt.ErrReadOnly)

// Moved is the result of a move.
type Moved struct {
	From     redoubt.NodeID // this node, if it already served the disks
	Instance *Instance
	Paused   time.Duration // about how long the clients waited
}

// moves changes the node that serves a production. serving.go has the protocol.
type moves struct {
	*node
	registry  *registry
	faults    *faults
	points    *pointChecks
	standby   *standbyLogs
	lifecycle *lifecycle
	jobs      *jobs
}

// Move brings the production disks of a group to this node without losing a write.
func (mv *moves) Move(ctx context.Context, id redoubt.GroupID) (Moved, error) {
	return mv.move(ctx, id, "")
}

// move is Move with a NodeChange.Reason.
func (mv *moves) move(ctx context.Context, id redoubt.GroupID, reason string) (Moved, error) {
	mv.jobs.idle(ctx, id)
	g, err := mv.group(ctx, id)
	if err != nil {
		return Moved{}, err
	}
	if exporter(g) != mv.o.ID {
		if err := mv.checkMove(ctx, g, reason != ""); err != nil {
			return Moved{}, err
		}
		if err := mv.requestMove(ctx, g, reason); err != nil {
			return Moved{}, err
		}
	}
	for decided := time.Now(); ; {
		now, _ := mv.o.Node.Catalog().Group(id)
		s := ServingOf(mv.o.Node.Catalog(), now)
		if p, err := mv.registry.production(id); err == nil && p.Epoch == now.Epoch {
			moved := Moved{From: exporter(g), Instance: p.Instance}
			if now.Epoch != g.Epoch && s.LastChange().Lost {
				return moved, moveFailed(id, "the serving node failed before the move, and its standby has taken over", "restart the clients, as after a power cut")
			} else if now.Epoch != g.Epoch {
				moved.Paused = s.LastChange().Paused + time.Since(decided)
			}
			return moved, nil
		}
		if exporter(now) != mv.o.ID {
			return Moved{}, moveFailed(id, cmp.Or(s.Error, "another operation came first"), "the disks are now at "+now.Writer)
		}
		if f := mv.faults.Fault(now); f.Text != "" && !s.Pending {
			return Moved{}, moveFailed(id, f.Text, f.Hint)
		}
		if err := uptime.Sleep(ctx, poll/4); err != nil {
			return Moved{}, err
		}
	}
}

func moveFailed(id redoubt.GroupID, why, hint string) error {
	return &redoubt.Error{Op: opMove, Object: string(id), Err: redoubt.NewRemoteError(why, redoubt.ErrUnavailable), Hint: hint}
}

func (mv *moves) checkMove(ctx context.Context, g catalog.Group, quick bool) error {
	if err := mv.o.Node.Catalog().PermitsProductionMove(&g, mv.o.ID); err != nil {
		return err
	}
	if mv.unreachable(ctx, exporter(g)) {
		return mv.nodeLost(g)
	}
	if f := mv.faults.Fault(g); f.Text != "" && ServingOf(mv.o.Node.Catalog(), g).Pending {
		return moveFailed(g.ID, f.Text, f.Hint)
	}
	if err := mv.prepare(ctx, g, g.Committed, quick); err != nil || quick {
		return err
	}
	if from, _ := mv.o.Node.Catalog().Node(exporter(g)); from.State != catalog.NodeDraining && mv.keepsCopy(ctx, from.ID, g.ID) {
		return nil
	}
	return mv.checkReplaceable(ctx, g)
}

// checkReplaceable is for a move from a node whose copy will be gone, and which may be the only good
// one. It refuses if the history cannot supply all of the disks.
func (mv *moves) checkReplaceable(ctx context.Context, g catalog.Group) error {
	err := mv.o.Store.ReadWithoutSpare(ctx, &g)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return withAdvice(opMove, g.ID, fmt.Errorf("the newest recovery point %w: %w", ErrUnreadable, err),
		fmt.Sprintf("the disks stay on node %s, which may have the only good copy. Start or remove any node that is down, and try again when redoubt status no longer reports lost data", exporter(g)))
}

// unreachable reports whether a node has missed its pings and does not answer a call either.
func (mv *moves) unreachable(ctx context.Context, id redoubt.NodeID) bool {
	if mv.o.Node.Alive(id) {
		return false
	}
	_, err := mv.o.Store.Peers().AskFaults(ctx, id)
	return err != nil
}

func (mv *moves) nodeLost(g catalog.Group) error {
	return moveFailed(g.ID, fmt.Sprintf("node %s, which serves the disks, does not respond", exporter(g)), cmp.Or(mv.expectedTakeover(g), "start that node again, or "+wayOn(g)))
}

// prepare tests whether this node can serve the group from a position, and closes what is left of an earlier production.
func (mv *moves) prepare(ctx context.Context, g catalog.Group, from redoubt.Position, quick bool) error {
	var at timeline.PointSpec
	if from != g.Committed {
		at.Before = g.Written(from)
	}
	if err := mv.points.checkStrictly(ctx, g, at, quick); err != nil {
		return err
	}
	if err := mv.lifecycle.dropSuperseded(ctx, g.ID); err != nil {
		mv.o.Logger.Error("cannot remove the production disks that this node served before", "group", string(g.ID), "err", err)
	}
	return mv.o.Store.MakeRoom(mv.o.Dir, exportRoom)
}

// requestMove asks the serving node for the disks, and waits until it has given them up or refused.
func (mv *moves) requestMove(ctx context.Context, g catalog.Group, reason string) error {
	err := mv.amendServing(ctx, g.ID, g.Epoch, func(s *Serving) { s.MovingTo, s.Reason, s.Error = mv.o.ID, reason, "" })
	for err == nil {
		if _, s, _, _ := mv.serving(g.ID, g.Epoch); s.Epoch != g.Epoch || s.MovingTo != mv.o.ID {
			return nil
		}
		if err = uptime.Sleep(ctx, poll/4); mv.unreachable(ctx, exporter(g)) {
			err = mv.nodeLost(g)
		}
	}
	ctx, cancel := context.WithTimeout(mv.ctx, storeTimeout)
	defer cancel()
	_ = mv.endMove(ctx, g, mv.o.ID, err) // If this fails, the move may still happen.
	return err
}

// endMove withdraws the request for a move to a node, and records why.
func (mv *moves) endMove(ctx context.Context, g catalog.Group, to redoubt.NodeID, cause error) error {
	return mv.amendServing(ctx, g.ID, g.Epoch, func(s *Serving) {
		if s.MovingTo == to {
			s.MovingTo, s.Error = "", clip(cause.Error())
		}
	})
}

// depart gives this node's production to the node that has asked for it.
func (mv *moves) depart(g catalog.Group, to redoubt.NodeID) error {
	p, err := mv.registry.production(g.ID)
	if err != nil || p.Epoch != g.Epoch {
		if f := mv.faults.Fault(g); f.Text != "" {
			return mv.endMove(mv.ctx, g, to, errors.New(f.Text))
		}
		return nil // It is being opened.
	}
	throughLog, err := p.reduceBacklog(to)
	if err != nil {
		return mv.endMove(mv.ctx, g, to, err)
	}
	paused := time.Now()
	defer p.pauseClients()()
	cause := p.handOver(to, paused, throughLog)
	if cause == nil {
		p.log.Warn("moved the production disks", "to", to, "epoch", g.Epoch+1)
		return nil
	}
	// The command may still be in flight, so the disks stay read-only until it is known to be void.
	for p.ctx.Err() == nil {
		if err := mv.endMove(p.ctx, g, to, cause); errors.Is(err, redoubt.ErrFenced) {
			return nil
		} else if err == nil {
			if errors.Is(p.disks.ReadOnly(), errMoving) { // Otherwise a failback has frozen them meanwhile.
				p.disks.SetReadOnly(nil)
			}
			break
		}
		_ = uptime.Sleep(p.ctx, stepRetry)
	}
	return cause
}

// mayMove returns why the move to a node cannot continue.
func (p *production) mayMove(g catalog.Group, s Serving, to redoubt.NodeID) error {
	if err := p.damaged.Load(); err != nil {
		return *err
	}
	if s.MovingTo != to {
		return errors.New("the request was withdrawn")
	}
	return cmp.Or(p.parted(), p.node.o.Node.Catalog().PermitsProductionMove(&g, to))
}

// logCanCarry reports whether the log of a node can take all writes that are not safe. Such a move
// cannot be taken back, so the fault must be known to lie with another node.
func (p *production) logCanCarry(to redoubt.NodeID) bool {
	_, s, _, err := p.node.serving(p.Group, p.Epoch)
	if err != nil || s.Standby != to || s.Released > 0 {
		return false
	}
	site := p.node.o.Node
	faulty := func(n catalog.NodeInfo) bool { return n.ID != to && !site.Sound(n.ID) }
	explained := s.Reason != "" || slices.ContainsFunc(site.Catalog().Nodes(), faulty)
	return explained && site.Sound(to)
}

// reduceBacklog slows the clients down until so few writes are unsafe that a short pause suffices.
// throughLog says that it has given up on that, and has copied them to the new node's log.
func (p *production) reduceBacklog(to redoubt.NodeID) (throughLog bool, err error) {
	first := p.Head().LSN // Once that is safe, the history is known to work.
	for safe, since := p.mirror.safe(), time.Now(); ; {
		g, s, _, err := p.node.serving(p.Group, p.Epoch)
		if err := cmp.Or(err, p.ctx.Err(), p.mayMove(g, s, to), p.disks.ReadOnly()); err != nil {
			return false, err
		}
		if now := p.mirror.safe(); now > safe {
			safe, since = now, time.Now()
		}
		small := p.journal.Held(safe, p.Head().LSN) == 0
		switch {
		case small && safe >= first:
			return false, nil
		case time.Since(since) > safeWait && p.logCanCarry(to):
			return true, p.flushUpTo(p.Head().LSN)
		case time.Since(since) > moveTimeout:
			return false, p.notSafe()
		case !small && time.Since(since) < stepRetry:
			if _, err := p.disks.Hold(slowdown); err != nil { // It ends by itself.
				return false, err
			}
			_ = uptime.Sleep(p.ctx, slowdown)
		}
		_ = uptime.Sleep(p.ctx, poll/4)
	}
}

func (p *production) flushUpTo(lsn redoubt.LSN) error {
	ctx, cancel := context.WithTimeout(p.ctx, moveTimeout)
	defer cancel()
	if err := p.mirror.syncAndFlush(ctx, lsn); err != nil {
		return fmt.Errorf("the latest writes cannot be copied to the standby: %w", err)
	}
	return nil
}

func (p *production) notSafe() error {
	if p.mirror.safe() < p.store.Acked() {
		return fmt.Errorf("some writes cannot be read without node %s until their missing shards are rebuilt; start or replace the node that is down or full", p.node.o.ID)
	}
	return fmt.Errorf("the latest writes cannot be stored as recovery points: %w", cmp.Or(p.storeStatus().LastError, context.DeadlineExceeded))
}

// handOver makes the disks read-only, waits until the new node can get their last writes, and commits the move.
func (p *production) handOver(to redoubt.NodeID, paused time.Time, throughLog bool) error {
	ctx, cancel := context.WithTimeout(p.ctx, moveTimeout)
	defer cancel()
	p.disks.SetReadOnly(cmp.Or(p.disks.ReadOnly(), errMoving)) // The daemon itself writes a VM's definition.
	head := p.Head().LSN
	othersFollow := func() bool { // What they lack would remain here as a branch, or be copied again.
		r := p.reverseStatus()
		return p.store.Acked() < head || r != nil && r.Connected && r.Acked < head
	}
	unsafe := func() bool { return !throughLog && p.mirror.safe() < head }
	for unsafe() || time.Since(paused) < hostWait && othersFollow() {
		if uptime.Sleep(ctx, poll/4) != nil {
			return p.notSafe()
		}
		throughLog = throughLog || time.Since(paused) > safeWait && p.logCanCarry(to)
	}
	safe := min(head, p.mirror.safe())
	if safe < head {
		if err := p.flushUpTo(head); err != nil {
			return err
		}
	}
	for {
		g, s, doc, err := p.node.serving(p.Group, p.Epoch)
		if err := cmp.Or(err, p.mayMove(g, s, to)); err != nil {
			return err
		}
		switch {
		case safe == head:
			s.Standby, s.Log = p.node.o.ID, ""
		case p.logCanCarry(to): // If the document has changed since it was read, the command is void.
			s.Standby = ""
		default:
			return p.notSafe()
		}
		s.Generation, s.Hydrate = p.ClientGeneration(), p.Hydrate
		cmd := catalog.MoveProduction{Group: g.ID, Head: redoubt.Position{Epoch: p.Epoch, LSN: safe}, To: to, Document: doc}
		if err := p.node.proposeMove(ctx, cmd, s, NodeChange{From: p.node.o.ID, Reason: s.Reason, Paused: time.Since(paused)}); !errors.Is(err, redoubt.ErrExists) {
			return err
		}
	}
}

// arrive opens the production that a move or a takeover has given to this node.
func (mv *moves) arrive(g catalog.Group) error {
	unlock, err := mv.lock(mv.ctx, g.ID)
	if err != nil {
		return err
	}
	defer unlock()
	_, s, _, err := mv.serving(g.ID, g.Epoch)
	if err != nil || !s.Pending {
		return err
	}
	dir := mv.dir(Spec{Group: g.ID, ID: ProductionID(g.Epoch)})
	if _, err := os.Stat(filepath.Join(dir, specFile)); err == nil {
		return nil // reopen is responsible for it
	}
	_, err = mv.lifecycle.openProduction(mv.ctx, g, time.Unix(0, g.CommittedTime), s.Hydrate, true)
	mv.registry.noteClosed(dir, err)
	return err
}

// claim is called before a production is served. It completes a move or a takeover, and voids any
// command that an earlier process of this node may have left in flight.
func (op *opener) claim(ctx context.Context, in *Instance) error {
	g, s, _, err := op.serving(in.Group, in.Epoch)
	if err != nil {
		return err
	}
	var recovered redoubt.LSN
	if s.Pending && s.Log != "" {
		if recovered, err = op.standby.replay(ctx, s.Log, in); err != nil {
			return err
		}
		if s.LastChange().Lost { // The old node may reply until its lease has expired.
			if err := uptime.Sleep(ctx, leaseTime+renewEvery-op.standby.silence(s.Log)); err != nil {
				return err
			}
		}
	}
	if mayLeave := s.MovingTo != "" || s.Standby != ""; mayLeave || s.Pending || s.Stopped {
		err := op.amendServing(ctx, g.ID, in.Epoch, func(now *Serving) {
			if now.Pending {
				now.Pending, now.Standby, now.Log = false, "", ""
				now.Changes[len(now.Changes)-1].Recovered = recovered
			} else if now.MovingTo != "" {
				now.MovingTo, now.Error = "", "node "+string(op.o.ID)+" was restarted"
			}
			now.Stopped, now.TakeoverError = false, ""
			s = *now
		})
		if err != nil {
			return err
		}
	}
	return in.mirror.resume(ctx, g, s)
}

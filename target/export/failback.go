package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
)

// Failback is the result of a failback.
type Failback struct {
	Position redoubt.Position // the last write of the secondary
	Epoch    redoubt.Epoch    // the primary's new epoch
	Writer   string
	Job      uint64
	Paused   time.Duration // from the freeze here, or a machine's shutdown, to the primary's first contact as the writer
}

const (
	// catchUpTimeout bounds the wait for the old primary before the freeze.
	catchUpTimeout = 10 * time.Minute
	// drainTimeout bounds the freeze: after it the failback is called off.
	drainTimeout = 60 * time.Second
	// takeoverTimeout bounds the wait for the primary's first contact.
	takeoverTimeout = 30 * time.Second
	poll            = 20 * time.Millisecond
)

// failbacks runs the commands for reverse replication and failback.
type failbacks struct {
	*node
	registry *registry
	jobs     *jobs
}

// Failback moves the writer back to the old primary without losing a write: it
// waits until the primary is proven equal (see proof.go) and close behind, freezes the disks here,
// ships what is left to the primary and into the history, and raises the epoch
// with the primary as its writer. If the rest cannot be shipped in time, the
// disks here are writable again and nothing has changed.
//
// It is a job: when ctx ends it goes on, and another call waits for the same one.
func (fb *failbacks) Failback(ctx context.Context, id redoubt.GroupID) (Failback, error) {
	return fb.failback(ctx, id, true)
}

// FailbackUnproven is Failback without the proof. It also releases a failback that waits for one.
func (fb *failbacks) FailbackUnproven(ctx context.Context, id redoubt.GroupID) (Failback, error) {
	return fb.failback(ctx, id, false)
}

// requireProof sets whether the failback of the group needs a new proof or goes without.
func (fb *failbacks) requireProof(ctx context.Context, g catalog.Group, proof bool) error {
	p, err := fb.registry.currentProduction(g)
	if err != nil {
		return err
	}
	r, err := p.startReverse(g)
	if err == nil && !proof {
		err = r.checkImages(ctx)
	}
	if err == nil {
		r.prover.require(proof)
	}
	return err
}

func (fb *failbacks) failback(ctx context.Context, id redoubt.GroupID, proof bool) (Failback, error) {
	g, err := fb.group(ctx, id)
	if err != nil {
		return Failback{}, err
	}
	j, running := fb.o.Node.Catalog().RunningJob(id)
	r := ref(j)
	if !running || j.Kind != catalog.JobFailback {
		if g, err = fb.awaitReverse(ctx, g); err != nil {
			return Failback{}, err
		}
		fb.jobs.idle(ctx, id)
		if g.State != catalog.StateReverseReplicating {
			return Failback{}, refused("fail back group", g, g.Instead())
		}
		if err := fb.requireProof(ctx, g, proof); err != nil {
			return Failback{}, err
		}
		if r, _, err = fb.jobs.start(ctx, g, catalog.BeginJob{Kind: catalog.JobFailback, Limit: int64(drainTimeout), Fixed: true}); err != nil {
			return Failback{}, err
		}
	} else if !proof && g.State == catalog.StateReverseReplicating {
		if err := fb.requireProof(ctx, g, false); err != nil {
			return Failback{}, err
		}
	}
	if j, err = fb.jobs.Await(ctx, r); err != nil {
		return Failback{}, err
	}
	if g, err = fb.group(ctx, id); err != nil {
		return Failback{}, err
	}
	return Failback{Position: g.Promoted, Epoch: g.Epoch, Writer: g.Writer, Job: j.ID, Paused: time.Duration(j.Held)}, nil
}

// awaitReverse waits for the reverse replication that begins by itself after a planned
// failover, and returns the group as it is then.
func (fb *failbacks) awaitReverse(ctx context.Context, g catalog.Group) (catalog.Group, error) {
	if !fb.reversesByItself(g) {
		return g, nil
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	for c := range fb.changes(ctx) {
		if now, _ := c.Group(g.ID); now.Epoch != g.Epoch || !fb.reversesByItself(now) {
			return now, nil
		}
	}
	return g, &redoubt.Error{Op: "fail back group", Object: string(g.ID), Err: fmt.Errorf("the host at %s does not respond: %w", g.SourceAddr, redoubt.ErrUnavailable),
		Hint: "start redoubtd on the host, or open its port in the firewall; reverse replication then starts automatically, as `redoubt status` shows"}
}

// caughtUp is the job's step catch-up.
func (sp *steps) caughtUp(ctx context.Context, g catalog.Group) (done, error) {
	p, err := sp.awaitCatchUp(ctx, g)
	if err != nil {
		return done{}, err
	}
	if s := p.reverseStatus(); s == nil || s.Mending {
		return done{note: "the host has a complete copy of the disks and has nearly caught up, but the copy is not verified"}, nil
	}
	return done{note: "the host's disks are verified and have nearly caught up"}, nil
}

// awaitCatchUp returns the group's production once the old primary has caught up with it. After a
// restart it takes a moment until the production is open again.
func (sp *steps) awaitCatchUp(ctx context.Context, g catalog.Group) (*production, error) {
	opening, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	p, err := sp.registry.production(g.ID)
	for (err != nil || p.Epoch != g.Epoch) && uptime.Sleep(opening, poll) == nil {
		p, err = sp.registry.production(g.ID)
	}
	if err != nil {
		return nil, err
	}
	sp.withoutLock(g.ID, func() { err = p.catchUp(ctx, catchUpTimeout) })
	return p, err
}

// switched is the job's step switch: the disks here are frozen, the rest is
// shipped, and the epoch goes to the source. It is one step, because a crash
// opens the disks writable again: then all of it is done again.
func (sp *steps) switched(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	p, err := sp.awaitCatchUp(ctx, g)
	if err != nil {
		return done{}, err
	}
	if accepted, check := target.AcceptedByJobs.Get(sp.o.Node.Catalog(), string(g.ID), j.Began); check && sp.o.CheckClients != nil {
		if err := sp.o.CheckClients(ctx, g.ID, accepted); err != nil {
			return done{}, err
		}
	}
	frozen := sp.o.Now() // the downtime of a machine includes its shutdown
	if err := sp.shutDownMachine(ctx, p.Instance); err != nil {
		return done{}, err
	}
	p.frozen.Store(&frozen)
	if err := target.RecordUnflushed(ctx, sp.o.Node, j, p.flushClients(ctx)); err != nil {
		return done{}, err
	}
	head, err := p.drain(ctx)
	if err != nil {
		return done{}, err
	}
	if err := p.catchUp(ctx, drainTimeout); err != nil { // the proof may have lapsed meanwhile
		return done{}, err
	}
	now := sp.o.Now().UnixNano()
	return done{note: fmt.Sprintf("the last write to the production disks is at position %d:%d", g.Epoch, head), do: catalog.Promote{
		Group: g.ID, Kind: catalog.PromoteFailback, Point: redoubt.Position{Epoch: g.Epoch, LSN: head}, NewEpoch: g.Epoch + 1,
		Writer: catalog.SourceWriter(g.Source), KnownHead: head, KnownHeadTime: g.CommittedTime, LastContact: now, Now: now}}, nil
}

// written is the job's step writer.
func (sp *steps) written(ctx context.Context, g catalog.Group) (done, error) {
	p, err := sp.registry.production(g.ID)
	if err != nil { // the node was restarted, and found the epoch gone
		return done{note: g.Writer + " will accept writes again once it connects to the secondary site"}, nil
	}
	p.thawClients()
	p.awaitWriter(ctx, g.SourceAddr, g.Epoch)
	out := done{note: g.Writer + " accepts writes again"}
	if at := p.frozen.Load(); at != nil {
		out.held = sp.o.Now().Sub(*at)
	}
	sp.o.Logger.Info("failed back", "group", string(g.ID), "position", g.Promoted.String(), "epoch", g.Epoch, "paused", out.held)
	return out, nil
}

// catchUp waits until the old primary has the baseline, is proven equal, and is less than a
// second's worth of writes behind. While clients can write, the timeout counts from the last
// progress of the copy or the proof, because those can take hours.
func (p *production) catchUp(ctx context.Context, timeout time.Duration) error {
	p.proofAwaited.Store(true)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(timeout, cancel)
	defer timer.Stop()
	for done := uint64(0); ; {
		s := p.reverseStatus()
		if s != nil && s.mayFailBack {
			return nil
		}
		if advanced := s != nil && s.Proof.Err == nil && s.Proof.Done+s.Copied != done; advanced && p.disks.ReadOnly() == nil {
			done = s.Proof.Done + s.Copied
			timer.Reset(timeout)
		}
		if err := p.parted(); err != nil {
			return err
		}
		if err := s.lastingObstacle(); err != nil {
			return err
		}
		if uptime.Sleep(ctx, poll) != nil {
			return &redoubt.Error{Op: "fail back group", Object: string(p.Group), Err: redoubt.ErrUnavailable, Hint: s.whyNotReady(p.Group)}
		}
	}
}

// lastingObstacle returns what keeps a failback from succeeding until an operator acts, or nil.
func (s *ReverseStatus) lastingObstacle() error {
	switch {
	case s == nil:
	case !s.Connected && errors.Is(s.LastError, redoubt.ErrFailed):
		return s.LastError
	case errors.Is(s.Proof.Err, redoubt.ErrFailed), s.proofRequired && errors.Is(s.Proof.Err, ErrProductionDiffers):
		return s.Proof.Err
	}
	return nil
}

func (s *ReverseStatus) whyNotReady(id redoubt.GroupID) string {
	advice := fmt.Sprintf("; run `redoubt reverse %s --wait` and then fail back, or add --unproven to fail back without comparing the disks", id)
	switch {
	case s == nil:
		return "reverse replication is not running; run `redoubt reverse` to start it"
	case !s.Connected || !s.resynced || !s.Mending:
		return fmt.Sprintf("the host's disks are not in sync yet: host connected: %v, %d of %d bytes copied, last error %q", s.Connected, s.Copied, s.Plan.Bytes, s.LastError)
	case s.Proof.Err != nil:
		return "the host's disks cannot be verified against the production disks: " + s.Proof.Err.Error() + advice
	}
	return fmt.Sprintf("the host's disks are not yet verified against the production disks: %d of %d blocks compared", s.Proof.Done, s.Proof.All) + advice
}

// drain freezes the disks and ships all that is left to both sides.
func (p *production) drain(ctx context.Context) (redoubt.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	r := p.reverse.Load()
	if r == nil { // the production was closed meanwhile
		return 0, &redoubt.Error{Op: "fail back group", Object: string(p.Group), Err: redoubt.ErrClosed}
	}
	back := r.cursor
	head, err := p.freeze(ctx)
	if err != nil {
		return 0, err
	}
	for back.Acked() < head || p.store.Acked() < head {
		if err := uptime.Sleep(ctx, poll); err != nil {
			return 0, &redoubt.Error{Op: "fail back group", Object: string(p.Group), Err: redoubt.ErrUnavailable,
				Hint: fmt.Sprintf("the last writes were not replicated in time (the host has LSN %d, the secondary site has stored LSN %d, the last write is LSN %d); the production disks become writable again", back.Acked(), p.store.Acked(), head)}
		}
	}
	return head, p.checkSizes(head)
}

// awaitWriter waits until the source says that it is in the new epoch, for a
// bounded time: the failback stands either way.
func (p *production) awaitWriter(ctx context.Context, addr string, e redoubt.Epoch) {
	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	for {
		if w, err := p.askSource(ctx, addr); err == nil && w.Epoch >= e {
			return
		}
		if uptime.Sleep(ctx, poll) != nil {
			p.log.Warn("the host has not taken over the group yet; it will when it next connects to the secondary site", "epoch", e)
			return
		}
	}
}

// askSource asks the old primary which epoch it is in.
func (p *production) askSource(ctx context.Context, addr string) (ship.Welcome, error) {
	conn, err := p.dialSource(ctx, addr)
	if err != nil {
		return ship.Welcome{}, err
	}
	h := p.hello(true)
	h.Probe = true
	w, err := ship.Probe(ctx, conn, h)
	return w, errors.Join(err, conn.Close())
}

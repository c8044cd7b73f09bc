package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/timeline"
)

// reverse ships a production instance's journal to the old primary. What
// differs at the start is put into the same journal as copy records, which
// only this stream sends.
type reverse struct {
	p      *production
	addr   string
	peer   string
	first  redoubt.Epoch // see Serving.First
	cursor *journal.Cursor
	end    context.CancelFunc
	ctx    context.Context // ends with stop
	wg     sync.WaitGroup
	begun  chan struct{} // closed when the stream's start is known
	once   sync.Once
	prover prover

	mu     sync.Mutex
	sender *ship.Sender
	resync *Resync // nil until there is one: the old primary needs one, or goes on where it was
	err    error

	// These describe the copy that announces its records gradually, and are guarded by mu.
	endCopy  context.CancelFunc // nil unless it is running
	progress diskcopy.Progress
}

// Resync says what a reverse replication has to ship before the old primary is
// whole, and from where.
type Resync struct {
	Peer     string
	Fork     redoubt.Position // the last write that both sides share
	OldHead  redoubt.Position // the old primary's last write
	Orphans  uint64           // writes of the old primary above the fork
	Dirty    map[redoubt.DiskID][]redoubt.Extent
	Bytes    uint64      // of Dirty
	Start    redoubt.LSN // first record of the stream
	Baseline redoubt.LSN // the record after the last copy record; 0 while they are being found
	Journal  string      // of the old primary
	Hashed   bool        // what differs is found by comparing hashes; Bytes is what was found
}

// Reverse begins reverse replication to the group's source and returns once
// the old primary has answered and what differs is known. The comparison that follows
// no longer gives way to clients.
func (fb *failbacks) Reverse(ctx context.Context, id redoubt.GroupID, c Choices) (Resync, error) {
	if p, err := fb.registry.production(id); err == nil {
		p.proofAwaited.Store(true)
	}
	return fb.beginReverse(ctx, id, c)
}

func (fb *failbacks) beginReverse(ctx context.Context, id redoubt.GroupID, c Choices) (Resync, error) {
	// The override comes before the lock, so that it reaches a job whose stream checkRollback refuses.
	if p, err := fb.registry.production(id); err == nil && c.AllowUnreadable {
		if g, _ := fb.o.Node.Catalog().Group(id); g.State == catalog.StateReverseReplicating {
			p.allowUnreadable.Store(true)
		}
	}
	g, unlock, err := fb.jobs.begin(ctx, id)
	if err != nil {
		return Resync{}, err
	}
	unlock = sync.OnceFunc(unlock)
	defer unlock()
	running := g.State == catalog.StateReverseReplicating
	if err := g.Permits(catalog.OpReverseReplicate); err != nil && !running {
		return Resync{}, err
	}
	p, err := fb.registry.currentProduction(g)
	switch {
	case err != nil:
		return Resync{}, err
	case running:
		return p.connectReverse(ctx, g, unlock)
	case g.SourceAddr == "":
		return Resync{}, &redoubt.Error{Op: "start reverse replication of group", Object: string(id), Err: redoubt.ErrInvalid,
			Hint: "the host has not reported an address to connect to; set listen and advertise in its redoubtd.yaml and restart redoubtd on the host"}
	}
	p.allowUnreadable.Store(c.AllowUnreadable)
	if err := p.checkRollback(ctx, false); err != nil {
		return Resync{}, err
	}
	begin := catalog.BeginJob{Kind: catalog.JobReverse, Note: "replicating back to " + catalog.SourceWriter(g.Source),
		Do: catalog.ReverseReplicate{Group: id, Epoch: g.Epoch, Now: fb.o.Now().UnixNano()}}
	var resync Resync
	err = fb.jobs.runHere(ctx, g, begin, catalog.StepConnect, fb.jobs.hold(id), func(after catalog.Group) (_ string, err error) {
		resync, err = p.connectReverse(ctx, after, unlock)
		return resync.String(), err
	})
	return resync, err
}

// connectReverse starts the stream if it is not running, and waits for the old primary's answer.
// It calls unlock before it waits, so that a host that is away does not hold up a change of the point.
func (p *production) connectReverse(ctx context.Context, g catalog.Group, unlock func()) (Resync, error) {
	r, err := p.startReverse(g)
	unlock()
	if err != nil {
		return Resync{}, err
	}
	return r.await(ctx)
}

// reverseByItself begins reverse replication after a planned failover that was
// committed, as soon as the old primary answers, until Close.
func (fb *failbacks) reverseByItself() {
	var asking sync.Map // the groups whose old primary is being asked
	for uptime.Sleep(fb.ctx, uptime.UntilTick(askEvery)) == nil {
		for _, p := range fb.registry.productions() {
			g, _ := fb.o.Node.Catalog().Group(p.Group)
			if p.Epoch != g.Epoch || !fb.reversesByItself(g) {
				continue
			}
			if _, busy := asking.LoadOrStore(g.ID, true); !busy {
				fb.wg.Go(func() {
					defer asking.Delete(g.ID)
					fb.reverseIfReachable(p, g.SourceAddr)
				})
			}
		}
	}
}

// askEvery is how often an old primary is asked whether it is there.
const askEvery = time.Second

func (fb *failbacks) reverseIfReachable(p *production, addr string) {
	ctx, cancel := context.WithTimeout(fb.ctx, takeoverTimeout)
	defer cancel()
	if _, err := p.askSource(ctx, addr); err != nil {
		return // asked again at the next tick
	}
	if _, err := fb.beginReverse(By(ctx, "the planned failover"), p.Group, Choices{}); err != nil && ctx.Err() == nil {
		fb.o.Logger.Warn("cannot start reverse replication automatically", "group", string(p.Group), "err", err, "hint", redoubt.Hint(err))
	}
}

// startReverse starts the stream, if it is not running.
func (p *production) startReverse(g catalog.Group) (*reverse, error) {
	p.starting.Lock()
	defer p.starting.Unlock()
	if r := p.reverse.Load(); r != nil {
		return r, nil
	}
	return p.startReverseLocked(g, nil)
}

// restartReverse connects to the host again, if the stream is running. The journal no longer keeps the
// writes up to skip for it, so a host that lacks any is resynchronised.
func (p *production) restartReverse(skip redoubt.LSN) (err error) {
	p.starting.Lock()
	defer p.starting.Unlock()
	old := p.reverse.Swap(nil)
	if old != nil {
		old.end()
	}
	if skip > 0 { // It comes first, because the old stream may be waiting for room in the journal.
		var cursor *journal.Cursor
		if cursor, err = p.journal.Cursor(reverseCursor, skip); err == nil {
			err = cursor.Ack(skip)
		}
	}
	if old == nil {
		return err
	}
	old.wg.Wait()
	g, _ := p.node.o.Node.Catalog().Group(p.Group)
	_, startErr := p.startReverseLocked(g, old)
	return errors.Join(err, startErr)
}

// startReverseLocked starts a stream that takes the place of old, unless that is nil.
func (p *production) startReverseLocked(g catalog.Group, old *reverse) (*reverse, error) {
	// The cursor must begin where the journal still is: below the store's.
	cursor, err := p.journal.Cursor(reverseCursor, p.journal.Tail()-1)
	if err != nil {
		return nil, err
	}
	r := &reverse{p: p, addr: g.SourceAddr, cursor: cursor, begun: make(chan struct{}), peer: catalog.SourceWriter(g.Source)}
	r.first = ServingOf(p.node.o.Node.Catalog(), g).First
	r.prover.wake = bell.New()
	if old != nil {
		_, required := old.prover.status()
		if r.prover.unproven = !required; old.resync != nil {
			r.resync = new(*old.resync)
		}
	} else if r.resync, err = p.loadResync(); err != nil {
		return nil, err
	}
	r.ctx, r.end = context.WithCancel(p.ctx)
	r.wg.Go(r.run)
	r.wg.Go(r.keepProven)
	p.reverse.Store(r)
	return r, nil
}

// address is where the old primary listens: the catalog knows when that changes.
func (r *reverse) address() string {
	if g, ok := r.p.node.o.Node.Catalog().Group(r.p.Group); ok && g.SourceAddr != "" {
		return g.SourceAddr
	}
	return r.addr
}

func (r *reverse) run() {
	p, ctx := r.p, r.ctx
	for ctx.Err() == nil {
		s := ship.NewSender(ship.SenderOptions{
			Journal: p.journal, Cursor: reverseCursor, Current: p.disks, Recent: p.disks, Reuse: p.deltas,
			Hello: r.hello, Inherited: p.inherited, Memory: p.senderMemory,
			Dial: r.dialFollower, Addrs: func() []string { return []string{r.address()} },
			OnWelcome: r.onWelcome, OnResync: r.onResync, Logger: p.log, Now: p.node.o.Now,
		})
		r.mu.Lock()
		r.sender = s
		r.mu.Unlock()
		err := s.Run(ctx)
		if ctx.Err() != nil {
			return
		}
		r.mu.Lock()
		r.err = err
		r.mu.Unlock()
		p.log.Log(ctx, p.senderLogLevel(err), "reverse replication stopped", "err", err, "hint", redoubt.Hint(err))
		_ = uptime.Sleep(ctx, senderRetry)
	}
}

func (r *reverse) hello() ship.Hello {
	h := r.p.hello(true)
	h.FirstEpoch, h.Tail, h.ChecksStored = r.first, max(h.Tail, r.cursor.Acked()+1), true
	return h
}

func (r *reverse) onWelcome(w ship.Welcome) {
	r.prover.lapse() // anything may have happened to the old primary meanwhile
	if !w.Resync && !w.Fenced && w.Redirect == "" {
		r.begin(nil)
	}
}

// begin notes that the stream's start is known, and starts the copy if one is due. A nil
// resync keeps the present one.
func (r *reverse) begin(resync *Resync) {
	r.mu.Lock()
	if resync != nil && r.endCopy != nil {
		r.endCopy()
		r.endCopy = nil
	}
	if r.resync = cmp.Or(resync, r.resync); r.copying() && r.endCopy == nil {
		ctx, end := context.WithCancel(r.ctx)
		r.endCopy, r.progress = end, diskcopy.Progress{}
		plan := *r.resync
		r.wg.Go(func() { r.copyAll(ctx, plan) })
	}
	r.mu.Unlock()
	r.once.Do(func() { close(r.begun) })
}

// covers reports whether the Resync was made for the old primary as w describes it.
func (r *Resync) covers(w *ship.Welcome) bool {
	sameJournal := r.OldHead == w.Committed && r.Journal == w.Journal
	return sameJournal && (r.Hashed || !w.Unknown)
}

// onResync turns what differs into copy records of the journal and returns the
// LSN at which the stream begins. What differs is what the old primary wrote
// above the fork, as far as it or this side's history knows it, and what was
// written here since.
func (r *reverse) onResync(ctx context.Context, w ship.Welcome, dirty map[redoubt.DiskID][]redoubt.Extent) (redoubt.LSN, error) {
	p := r.p
	r.mu.Lock()
	old := r.resync
	r.mu.Unlock()
	if old != nil && old.covers(&w) && old.Start > r.cursor.Acked() {
		r.begin(nil)          // after a restart, old comes from the journal
		return old.Start, nil // the same old primary again: it is announced already
	}
	if err := p.checkRollback(ctx, true); err != nil { // The host may return long after the command.
		return 0, err
	}
	byHashes := func(parted Resync) (redoubt.LSN, error) {
		resync, err := r.resyncByHashes(&w)
		if err != nil {
			return 0, err
		}
		resync.Fork, resync.Orphans = parted.Fork, parted.Orphans
		p.log.Warn("reverse replication begins with a comparison of the disks", "old_head", resync.OldHead.String(), "journal", w.Journal)
		r.begin(&resync)
		return resync.Start, nil
	}
	parted, related := r.parted(w)
	if w.Unknown || !related {
		return byHashes(Resync{})
	}
	// A host that this stream has left behind must be known to have the history's writes.
	if w.Committed.Epoch == p.Epoch {
		if stored := p.inherited(ctx, w.Last.LSN); stored.LSN == 0 || stored.LSN != w.Last.LSN || stored.Contradicts(w.Last) {
			return byHashes(parted)
		}
	}
	if parted.Orphans > 0 {
		r.keepBranch(ctx, &parted, w.DirtyAfter)
	}
	// A replica of an earlier failover followed a node that is lost, and that may have been an older
	// copy that used LSNs twice. One that only lags behind a move lacks what the history lists.
	if lags := w.Committed.Epoch >= r.first && parted.Orphans == 0; w.State == "replica" && !lags {
		return byHashes(parted)
	}
	resync, err := r.resyncByJournals(ctx, parted, w.DirtyAfter, dirty)
	if errors.Is(err, redoubt.ErrInvalid) || errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, shards.ErrMissing) { // never stored, not retained, or lost
		p.log.Warn("the secondary site's history of writes is incomplete, so it cannot list the changed blocks to send to the host; comparing the host's disks with the production disks instead", "err", err)
		return byHashes(parted)
	}
	if err != nil {
		return 0, err
	}
	p.log.Info("reverse replication started", "bytes", resync.Bytes, "fork", resync.Fork.String(), "orphans", resync.Orphans)
	if resync.Bytes > uint64(p.journal.Stats().MaxBytes/announcedPart) {
		if err := r.saveResync(&resync); err != nil {
			return 0, err
		}
		r.begin(&resync)
		return resync.Start, nil
	}
	// This queue has no limit, because nothing is sent before onResync returns.
	q := diskcopy.NewQueue(diskcopy.Options{Append: p.disks.AppendControl, Acked: r.cursor.Acked}, diskcopy.Progress{})
	for _, d := range p.Disks {
		if err := q.Send(ctx, d.ID, resync.Dirty[d.ID]...); err != nil {
			return 0, err
		}
	}
	if resync.Baseline, err = q.Baseline(); err != nil {
		return 0, err
	}
	r.begin(&resync)
	return resync.Start, nil
}

const cannotPinBranch = "cannot pin the recovery point that is needed to open the host's branch; the retention policy may delete that point"

// keepBranch keeps the point under the tail that the old primary is about to
// save. Without it the tail can be opened for as long as that point is retained.
func (r *reverse) keepBranch(ctx context.Context, resync *Resync, after redoubt.LSN) {
	name := branchPin(branchid.ID{Kind: branchid.Ordinary, Epoch: resync.OldHead.Epoch, After: resync.Fork.LSN}.String())
	at := redoubt.Position{Epoch: resync.OldHead.Epoch, LSN: max(after, resync.Fork.LSN)}
	err := r.p.node.pinBranch(ctx, r.p.Group, name, at)
	if errors.Is(err, redoubt.ErrNotFound) && at != resync.Fork { // then the branch begins at the fork
		at = resync.Fork
		err = r.p.node.pinBranch(ctx, r.p.Group, name, at)
	}
	if err != nil {
		r.p.log.Warn(cannotPinBranch, "point", at.String(), "err", err)
	}
}

// parted returns a Resync that says where the histories part, and not yet what differs.
func (r *reverse) parted(w ship.Welcome) (_ Resync, related bool) {
	p, old := r.p, w.Committed
	fork, ok := p.lineage.ForkFrom(old.Epoch)
	if !ok {
		return Resync{}, false
	}
	fork = min(fork, old.LSN)
	return Resync{Peer: r.peer, Journal: w.Journal, Fork: redoubt.Position{Epoch: old.Epoch, LSN: fork}, OldHead: old, Orphans: uint64(old.LSN - fork)}, true
}

// resyncByJournals adds what differs. dirty is what the old primary wrote above dirtyAfter.
func (r *reverse) resyncByJournals(ctx context.Context, resync Resync, dirtyAfter redoubt.LSN, dirty map[redoubt.DiskID][]redoubt.Extent) (Resync, error) {
	p, old, fork := r.p, resync.OldHead, resync.Fork.LSN
	union := extentSet{}
	union.add(dirty)
	if dirtyAfter > fork { // trimmed there
		// The blocks of a gap's writes are known only from its copy records, which dirty leaves out.
		at := timeline.Written(p.lineage, redoubt.Position{Epoch: old.Epoch, LSN: dirtyAfter})
		if _, inGap := timeline.GapAt(p.node.o.Node.Catalog().Gaps(p.Group), at); inGap {
			return Resync{}, fmt.Errorf("the host's journal begins in a gap, after position %s: %w", at, redoubt.ErrNotFound)
		}
		known, err := p.node.o.Store.History().Changed(ctx, p.Group, redoubt.Stretch{Epoch: old.Epoch, From: fork, To: dirtyAfter})
		if err != nil {
			return Resync{}, err
		}
		union.add(known)
	}
	// Our own writes: what the history has, then what only the journal has.
	// Everything up to head is in the union; later writes are in the stream.
	head := p.journal.Head().LSN
	stored := p.store.Acked()
	for _, s := range p.lineage.Path(redoubt.Position{Epoch: p.Epoch, LSN: stored}) {
		if s.Epoch == old.Epoch {
			s.From = fork
		}
		if s.Epoch < old.Epoch || s.From >= s.To {
			break
		}
		known, err := p.node.o.Store.History().Changed(ctx, p.Group, s)
		if err != nil {
			return Resync{}, err
		}
		union.add(known)
	}
	mine, err := p.journal.Dirty(stored)
	if err != nil {
		return Resync{}, err
	}
	union.add(mine)
	if err := r.cursor.Ack(head); err != nil {
		return Resync{}, err
	}
	resync.Start, resync.Dirty = head+1, union.within(p.CurrentDisks())
	for _, es := range resync.Dirty {
		for _, e := range es {
			resync.Bytes += e.Len
		}
	}
	return resync, nil
}

// await returns the Resync once the old primary has answered.
func (r *reverse) await(ctx context.Context) (Resync, error) {
	for ; ; r = cmp.Or(r.p.reverse.Load(), r) { // It may have been restarted.
		select {
		case <-r.begun:
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.resync == nil { // it goes on where it was
				return Resync{Peer: r.peer}, nil
			}
			return *r.resync, nil
		case <-r.p.ctx.Done():
			return Resync{}, &redoubt.Error{Op: "start reverse replication of group", Object: string(r.p.Group), Err: fmt.Errorf("the production disks were closed or replaced: %w", redoubt.ErrUnavailable),
				Hint: "run redoubt status " + string(r.p.Group)}
		case <-ctx.Done():
			r.mu.Lock()
			err := r.err
			r.mu.Unlock()
			return Resync{}, &redoubt.Error{Op: "reach the host at", Object: r.address(), Err: errors.Join(redoubt.ErrUnavailable, err),
				Hint: "reverse replication starts automatically when the host responds, as `redoubt status` shows. If redoubtd is running on the host, open its port in the firewall"}
		case <-time.After(100 * time.Millisecond):
			r.mu.Lock()
			err, s := r.err, r.sender
			r.mu.Unlock()
			if err == nil && s != nil { // the sender tries again; an operator must do something first
				if last := s.Status().LastError; errors.Is(last, redoubt.ErrState) {
					err = last
				}
			}
			if err != nil && !errors.Is(err, redoubt.ErrUnavailable) {
				return Resync{}, err
			}
		}
	}
}

package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// takeoverAfter is how long a standby waits without a request. It must exceed leaseTime.
	takeoverAfter = 5 * time.Second
	// openingTime replaces it while the node responds and reports no fault, as during its start, and
	// after the standby itself has started.
	openingTime = 30 * time.Second
	// settleTime is how long a standby must have been running with a leader. Before that, the
	// silence may have been its own fault, or that of the whole site.
	settleTime = 3 * renewEvery
	// If the standby has had no contact with any other node for isolationTime, the whole network may
	// have been down. The serving node then gets rejoinTime, because links do not all return at once.
	isolationTime = 2 * time.Second
	rejoinTime    = 15 * time.Second
	moveRetry     = 5 * time.Second
	// fullTime is how long a move away from a full node may take before the standby takes over. It
	// must be less than fullWait.
	fullTime = 20 * time.Second
	// Production leaves running nodes at most maxAutomaticChanges times within automaticChangesTime,
	// unless they are full. A fault that follows it from node to node is probably caused by its load.
	maxAutomaticChanges  = 3
	automaticChangesTime = 10 * time.Minute
)

// watcher starts this node's part of moves and takeovers when the catalog or a silence calls for it.
type watcher struct {
	*moves
	busy sync.Map // the watcherTasks that are running

	revision uint64
	groups   map[redoubt.GroupID]watched // those with a Serving document
	steady   time.Time                   // since when there has been a leader
	led      time.Time                   // when there last was one
	looked   time.Time
	contact  time.Time // when this node last had a leader, or contact with another node
}

type watched struct {
	Serving
	since    time.Time // when this node first saw this epoch and log
	full     time.Time // since when the serving node has been full or exhausted; zero if it is not
	lastFull time.Time
}

type watcherTask struct {
	group redoubt.GroupID
	epoch redoubt.Epoch
	name  string
}

// watch runs until the manager is closed.
func (mv *moves) watch() {
	w, c := &watcher{moves: mv, led: time.Now(), contact: time.Now()}, mv.o.Node.Catalog()
	tick := time.NewTimer(0)
	defer tick.Stop()
	for {
		changed := c.Changed()
		if revision := c.DocumentRevision(); revision != w.revision {
			w.revision = revision
			w.load(c)
			w.look(c)
		}
		select {
		case <-changed:
		case <-tick.C:
			w.look(c)
			w.relieveDraining(c)
			tick.Reset(uptime.UntilTick(renewEvery))
		case <-mv.ctx.Done():
			return
		}
	}
}

func (w *watcher) load(c *catalog.Catalog) {
	before := w.groups
	w.groups = map[redoubt.GroupID]watched{}
	for _, doc := range c.Documents(servingTable.Kind) {
		if g, ok := c.Group(redoubt.GroupID(doc.Name)); ok {
			next := watched{Serving: ServingOf(c, g), since: time.Now()}
			if old := before[g.ID]; old.Epoch == next.Epoch && old.Log == next.Log {
				next.since, next.full, next.lastFull = old.since, old.full, old.lastFull
			}
			w.groups[g.ID] = next
		}
	}
}

func (w *watcher) look(c *catalog.Catalog) {
	_, led := w.o.Node.Leader()
	if led {
		w.led = time.Now()
	}
	w.standby.leaderless.Store(time.Since(w.led) > takeoverAfter)
	if !led || time.Since(w.looked) > settleTime {
		w.steady = time.Now()
	}
	w.looked = time.Now()
	if led || w.hearsAnotherNode(c) {
		w.contact = time.Now()
	} else if time.Since(w.contact) >= isolationTime {
		w.standby.isolated.Store(new(time.Now()))
	}
	for id, s := range w.groups {
		g, _ := c.Group(id)
		if s.Standby == w.o.ID && (w.faults.Fault(g).Full || w.o.Node.Exhausted(exporter(g))) {
			s.full, s.lastFull = cmp.Or(s.full, time.Now()), time.Now()
		} else if time.Since(s.lastFull) > settleTime { // A single report can be late.
			s.full = time.Time{}
		}
		switch w.groups[id] = s; {
		case g.Epoch != s.Epoch:
		case exporter(g) == w.o.ID && s.Pending:
			w.start(g, "open", func() error { return w.arrive(g) })
		case exporter(g) == w.o.ID && s.MovingTo != "":
			w.start(g, "hand over", func() error { return w.depart(g, s.MovingTo) })
		case s.Standby != w.o.ID:
		case time.Since(w.steady) >= settleTime && w.overdue(g, s):
			w.start(g, "take over", func() error { return w.takeOver(g, s) })
		case s.TakeoverError != "" && s.Log != "" && w.standby.silence(s.Log) < renewEvery:
			w.start(g, "watch", func() error { return w.noteTakeoverError(g, "") })
		default:
			if reason := w.reasonToMove(g, s); reason != "" {
				w.start(g, "move", func() error { return w.moveFromFaultyNode(g, reason) })
			}
		}
	}
}

func (w *watcher) hearsAnotherNode(c *catalog.Catalog) bool {
	return slices.ContainsFunc(c.Nodes(), func(n catalog.NodeInfo) bool { return n.ID != w.o.ID && w.o.Node.Alive(n.ID) })
}

// start runs a task in the background, unless it is running already.
func (w *watcher) start(g catalog.Group, name string, task func() error) {
	key := watcherTask{g.ID, g.Epoch, name}
	if _, running := w.busy.LoadOrStore(key, true); running {
		return
	}
	w.wg.Go(func() {
		defer w.busy.Delete(key)
		if err := task(); err != nil && w.ctx.Err() == nil && !errors.Is(err, redoubt.ErrFenced) {
			w.complaints.Warn(w.o.Logger, w.o.Now(), name+string(g.ID), "cannot "+name+" the production disks", "group", string(g.ID), "err", err, "hint", redoubt.Hint(err))
		}
	})
}

// relieveDraining moves here the productions of draining nodes whose groups the leader has given to this node.
func (w *watcher) relieveDraining(c *catalog.Catalog) {
	for _, n := range c.Nodes() {
		if n.State != catalog.NodeDraining || n.ID == w.o.ID || !w.o.Node.Alive(n.ID) {
			continue
		}
		for _, g := range c.Groups() {
			if exporter(g) == n.ID && g.Owner == w.o.ID && w.groups[g.ID].MovingTo == "" {
				w.start(g, "move", func() error { return w.moveForDrain(g) })
			}
		}
	}
}

func (mv *moves) moveForDrain(g catalog.Group) error {
	s := ServingOf(mv.o.Node.Catalog(), g)
	if s.Error != "" { // Each attempt may pause the clients.
		_ = uptime.Sleep(mv.ctx, moveRetry)
	}
	n, _ := mv.o.Node.Catalog().Node(exporter(g))
	if _, _, _, err := mv.serving(g.ID, g.Epoch); err != nil || n.State != catalog.NodeDraining {
		return err
	}
	_, err := mv.Move(mv.ctx, g.ID)
	if err != nil {
		_ = mv.endMove(mv.ctx, g, "", err) // This only tells the operator.
	}
	return err
}

// reasonToMove returns why this node, as the standby, should ask for the disks, or "".
func (mv *moves) reasonToMove(g catalog.Group, s watched) string {
	from := exporter(g)
	moving := s.Pending || s.MovingTo != ""
	switch {
	case moving || !mv.o.Node.Sound(mv.o.ID) || !mv.o.Node.Alive(from):
	case !s.full.IsZero():
		return mv.shortage(from, s)
	case s.changedTooOften(mv.o.Now()):
	case mv.o.Store.Failed(from) != "":
		return fmt.Sprintf("node %s could not store shards", from)
	case time.Since(s.since) < settleTime: // The reports may be from before the serving node returned.
	case mv.o.Node.WorseConnected(from, mv.o.ID):
		return fmt.Sprintf("node %s had lost its link to another node", from)
	}
	return ""
}

// shortage returns what a full node lacks, or "" if production should stay there all the same.
func (mv *moves) shortage(id redoubt.NodeID, s watched) string {
	switch {
	case !mv.o.Node.Exhausted(id):
		return fmt.Sprintf("node %s had no free space", id)
	case s.changedTooOften(mv.o.Now()):
		return ""
	}
	return fmt.Sprintf("node %s had run out of file descriptors or memory", id)
}

func (s Serving) changedTooOften(now time.Time) bool {
	recent := 0
	for _, c := range s.Changes {
		if c.Reason != "" && now.Sub(c.At) < automaticChangesTime {
			recent++
		}
	}
	return recent >= maxAutomaticChanges
}

func (mv *moves) moveFromFaultyNode(g catalog.Group, reason string) error {
	ctx, cancel := context.WithTimeout(mv.ctx, 2*openingTime)
	defer cancel()
	_, err := mv.move(ctx, g.ID, reason)
	if err != nil { // Each attempt may pause the clients.
		_ = uptime.Sleep(mv.ctx, moveRetry)
	}
	return err
}

// reasonToTakeOver returns why the serving node can neither work nor move the disks although it responds, or "".
func (mv *moves) reasonToTakeOver(g catalog.Group, s watched) string {
	switch {
	case time.Since(s.since) <= leaseTime: // The serving node has given itself a first lease.
	case !mv.o.Node.Sound(mv.o.ID):
	case mv.o.Node.Hung(exporter(g)) && !s.changedTooOften(mv.o.Now()):
		return fmt.Sprintf("the disk of node %s stopped responding", exporter(g))
	case !s.full.IsZero() && time.Since(s.full) > fullTime:
		return mv.shortage(exporter(g), s)
	}
	return ""
}

// overdue reports whether this node, as the standby, has waited long enough for the serving node.
func (mv *moves) overdue(g catalog.Group, s watched) bool {
	if mv.reasonToTakeOver(g, s) != "" {
		return true
	}
	silence := time.Since(s.since)
	if s.Log != "" {
		silence = min(silence, mv.standby.silence(s.Log))
	}
	if isolated := mv.standby.isolated.Load(); isolated != nil {
		if time.Since(*isolated) < rejoinTime {
			return false
		}
		silence = min(silence, time.Since(*isolated))
	}
	siteIsStarting := s.Log != "" && !mv.standby.standbyLog(s.Log).renewed.Load()
	if siteIsStarting || mv.o.Node.Connected(exporter(g)) && mv.faults.Fault(g).Text == "" {
		return silence >= openingTime
	}
	return silence >= takeoverAfter
}

// takeOver fences the serving node, provided that this one has everything that was flushed.
func (mv *moves) takeOver(g catalog.Group, seen watched) error {
	ctx, cancel := context.WithTimeout(mv.ctx, openingTime)
	defer cancel()
	if err := mv.o.Node.Barrier(ctx); err != nil {
		return err
	}
	g, s, doc, err := mv.serving(g.ID, g.Epoch)
	if err != nil || s.Standby != mv.o.ID || s.Log != seen.Log {
		return err
	}
	from := exporter(g)
	if !mv.o.Node.Alive(from) { // Otherwise the first read would wait for it.
		mv.o.Store.Peers().GiveUp(from, redoubt.ErrUnavailable)
	}
	base, err := mv.takeoverBase(g, s)
	if err == nil {
		err = mv.prepare(ctx, g, base, mv.allSafe(g, base))
	}
	if err != nil {
		if s.TakeoverError != clip(err.Error()) {
			_ = mv.noteTakeoverError(g, clip(err.Error())) // The next attempt repeats this.
		}
		_ = uptime.Sleep(ctx, stepRetry)
		return err
	}
	if !mv.overdue(g, seen) {
		return nil
	}
	reason := mv.reasonToTakeOver(g, seen)
	why := cmp.Or(reason, mv.faults.Fault(g).Text, fmt.Sprintf("node %s did not respond in time", from))
	change := NodeChange{From: from, Reason: reason, Lost: !s.Pending && !s.Stopped}
	if s.Standby, s.Error = "", ""; change.Lost {
		s.Generation = ""
	} else if s.Pending {
		s.Error = clip(why)
	}
	if err := mv.proposeMove(ctx, catalog.MoveProduction{Group: g.ID, Head: base, To: mv.o.ID, Force: true, Document: doc}, s, change); err != nil {
		return err
	}
	mv.o.Logger.Warn("took over the production disks", "group", string(g.ID), "from", from, "epoch", g.Epoch+1, "why", why)
	return nil
}

// takeoverBase reads the standby's log, and returns the position from which it is replayed.
func (mv *moves) takeoverBase(g catalog.Group, s Serving) (redoubt.Position, error) {
	base := g.Committed
	if s.Pending {
		return base, nil
	}
	after, err := mv.standby.checkLog(s.Log)
	c := mv.o.Node.Catalog()
	stored, _ := c.Head(g.ID, g.Epoch)
	// Version 0.4.0 recorded everything that changes no disk as skipped, even beyond the history.
	base.LSN = max(min(after, stored), s.Released, g.Base().LSN)
	base.LSN = c.SafeHead(g.ID, base, exporter(g))
	return base, err
}

func (mv *moves) noteTakeoverError(g catalog.Group, text string) error {
	return mv.amendServing(mv.ctx, g.ID, g.Epoch, func(s *Serving) { s.TakeoverError = text })
}

// expectedTakeover returns a hint if a standby will take over from the group's node should that have failed.
func (nd *node) expectedTakeover(g catalog.Group) string {
	s := ServingOf(nd.o.Node.Catalog(), g)
	if s.Standby == "" || s.TakeoverError != "" || !nd.o.Node.Alive(s.Standby) {
		return ""
	}
	return fmt.Sprintf("node %s has all flushed writes, and reopens the disks by itself, usually within ten seconds after node %s has stopped; see redoubt status %s", s.Standby, exporter(g), g.ID)
}

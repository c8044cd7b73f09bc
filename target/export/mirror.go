package export

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
)

const (
	renewEvery         = 500 * time.Millisecond
	leaseTime          = 3 * time.Second
	standbyTimeout     = 2 * time.Second  // for one call
	lastStandbyTimeout = 10 * time.Second // the same if no other node is sound
	standbyRetry       = 5 * time.Second  // before a node that has failed as the standby is tried again
	mirrorBatch        = 1 << 20          // bytes of writes in one call
	mirrorRecords      = 4096             // records in one call
)

// mirror makes the flushes of a production survive the loss of this node, and holds its lease.
// serving.go has the protocol.
type mirror struct {
	*node
	in       *Instance
	throttle *writeThrottle

	on       atomic.Bool               // flushes wait for the site
	lease    atomic.Pointer[time.Time] // when it expires; nil if no node can take over
	ended    atomic.Bool               // the production is closed or fenced
	silenced atomic.Bool               // the daemon is shutting down

	safeMark, settledMark lsnMark // the latest results of safe and settled
	flushed               lsnMark // no later write has been flushed
	copied                lsnMark // a flush up to here is complete

	turn   chan struct{} // held while the fields below are in use
	log    *remoteLog    // nil unless the document is known to name it
	named  *remoteLog    // log, even after a call has failed, as long as it may be intact
	failed map[redoubt.NodeID]time.Time
	// A slow standby is not replaced before keepSlow. The pause grows, in case the load makes every standby slow.
	keepSlow  time.Time
	slowPause backoff.Delay
}

// lsnMark is an LSN that only grows. It may be used concurrently.
type lsnMark struct{ v atomic.Uint64 }

func (k *lsnMark) get() redoubt.LSN { return redoubt.LSN(k.v.Load()) }

func (k *lsnMark) raise(to redoubt.LSN) redoubt.LSN {
	for {
		if old := k.get(); old >= to || k.v.CompareAndSwap(uint64(old), uint64(to)) {
			return max(old, to)
		}
	}
}

// remoteLog is a standby's log as the serving node knows it.
type remoteLog struct {
	node redoubt.NodeID
	id   string
	head redoubt.LSN // the log has every write up to it that is not settled
}

func newMirror(nd *node, in *Instance) *mirror {
	m := &mirror{node: nd, in: in, turn: make(chan struct{}, 1), failed: map[redoubt.NodeID]time.Time{},
		slowPause: backoff.Delay{Min: time.Minute, Max: 24 * time.Hour}}
	m.throttle = newWriteThrottle(m.stored, func() bool { return m.on.Load() && !m.ended.Load() && !m.silenced.Load() })
	return m
}

// stored returns the last write of this production that the history has, whether or not it is safe.
func (m *mirror) stored() redoubt.LSN {
	if g, _ := m.o.Node.Catalog().Group(m.in.Group); g.Committed.Epoch == m.in.Epoch {
		return g.Committed.LSN
	}
	return m.in.Point.LSN
}

// resume continues with the standby that s names, if any. It is called before the disks are served.
func (m *mirror) resume(ctx context.Context, g catalog.Group, s Serving) error {
	m.on.Store(s.Standby != "" || m.FlushesOnSite(g))
	m.flushed.raise(m.in.journal.Durable())
	m.settledMark.raise(max(m.safeMark.raise(m.in.Point.LSN), s.Released))
	m.throttle.add(m.in.Head().LSN, m.in.journal.Held(m.stored(), m.in.Head().LSN))
	_ = m.holdJournal(ctx) // keepUnsafe repeats this, and reports a failure.
	if s.Standby == "" {
		return nil
	}
	m.lease.Store(new(time.Time))
	m.log = &remoteLog{node: s.Standby, id: s.Log}
	if m.call(ctx, m.log, standbyRequest{Probe: true}, 0) != nil {
		m.log = nil // run finds another standby
		return nil
	}
	m.named = m.log
	return m.in.older(m.flushed.get(), "node "+string(s.Standby), redoubt.Position{Epoch: m.in.Epoch, LSN: m.log.head}, ship.Fingerprint{})
}

// awaitLease returns nil as soon as this node may reply to a client.
func (m *mirror) awaitLease(ctx context.Context) error {
	for m.on.Load() {
		if m.ended.Load() || m.silenced.Load() {
			return redoubt.ErrClosed
		}
		// The monotonic clock stands still while the node is suspended, and the wall clock can be set back.
		if until, now := m.lease.Load(), time.Now(); until == nil || now.Before(*until) && now.Round(0).Before(*until) {
			break
		}
		if err := uptime.Sleep(ctx, poll); err != nil {
			return err
		}
	}
	return nil
}

// flush returns when the writes up to upTo, which are durable here, would survive this node.
func (m *mirror) flush(ctx context.Context, upTo redoubt.LSN) error {
	defer m.throttle.flushing()()
	for settled, since := redoubt.LSN(0), time.Now(); m.on.Load() && m.copied.get() < upTo; {
		if m.ended.Load() {
			return redoubt.ErrClosed
		}
		if now := m.settled(); now > settled {
			settled, since = now, time.Now()
		}
		if settled >= upTo && m.lease.Load() == nil {
			m.flushed.raise(upTo)
			break
		}
		// A large backlog is not worth sending twice, unless the history has stalled.
		pause := poll / 4
		if stalled := time.Since(since) > stepRetry; stalled || m.in.journal.Held(max(settled, m.copied.get()), upTo) <= journalSegment {
			if m.copyToStandby(upTo) {
				break
			}
			pause = min(pause+time.Since(since)/4, stepRetry)
		}
		if err := uptime.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

func (m *mirror) syncAndFlush(ctx context.Context, upTo redoubt.LSN) error {
	if err := m.in.journal.Sync(ctx, upTo); err != nil {
		return err
	}
	return m.flush(ctx, upTo)
}

func (m *mirror) copyToStandby(upTo redoubt.LSN) (ok bool) {
	select {
	case m.turn <- struct{}{}:
	case <-time.After(poll): // While a standby is being looked for, the writes may become safe.
		return false
	}
	defer func() { <-m.turn }()
	if m.log == nil || !m.check(m.log, m.fill(m.log, upTo)) {
		return false
	}
	m.copied.raise(m.flushed.raise(upTo))
	return true
}

// fill makes l reach upTo. It copies only the writes that are not settled.
func (m *mirror) fill(l *remoteLog, upTo redoubt.LSN) error {
	for l.head < upTo {
		if m.log != nil && m.log != l && time.Until(*m.lease.Load()) < leaseTime/2 { // l is to replace it.
			m.check(m.log, m.call(m.ctx, m.log, standbyRequest{}, 0))
		}
		from := max(l.head, m.settled()) + 1
		if from > upTo {
			return m.call(m.ctx, l, standbyRequest{Flushed: upTo}, 0)
		}
		if err := m.call(m.ctx, l, standbyRequest{}, from); err != nil {
			return err
		}
	}
	return nil
}

// call completes a request and sends it to a standby, with a batch of the durable writes that begins at from, unless that is 0.
func (m *mirror) call(ctx context.Context, l *remoteLog, r standbyRequest, from redoubt.LSN) (err error) {
	var batch []byte
	if from > 0 {
		if batch, err = m.encode(from); err != nil && m.settled() >= from { // The journal has trimmed them.
			return nil
		} else if err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, m.callTimeout(l, r))
	defer cancel()
	asked := time.Now()
	r.Group, r.Epoch, r.Log, r.Head, r.Stored = m.in.Group, m.in.Epoch, l.id, l.head, m.settled()
	answer, err := m.o.Store.Peers().Call(ctx, l.node, methodStandby, peers.Encode(r), batch)
	if err == nil {
		_, err = peers.Decode(answer, &l.head)
	}
	if err == nil && l == m.log && !r.Probe {
		m.lease.Store(new(asked.Add(leaseTime)))
	}
	return err
}

// callTimeout is short only if giving up would help. A new log has to be filled from the start, and
// no flush can do without a log while writes do not become safe.
func (m *mirror) callTimeout(l *remoteLog, r standbyRequest) time.Duration {
	spare := func(n catalog.NodeInfo) bool { return n.ID != m.o.ID && n.ID != l.node && m.o.Node.Sound(n.ID) }
	if r.Probe || slices.ContainsFunc(m.o.Node.Catalog().Nodes(), spare) {
		return standbyTimeout
	}
	return lastStandbyTimeout
}

// encode returns one batch of durable records, with entries only for those that change a disk.
func (m *mirror) encode(from redoubt.LSN) ([]byte, error) {
	b := ship.NewBuilder(m.in.Group, m.in.Epoch, ship.NewCompressor(ship.CodecNone))
	last := min(m.in.journal.Durable(), from+mirrorRecords-1)
	add := func(w *redoubt.Write) error {
		switch {
		case w.LSN > last || b.RawLen() >= mirrorBatch:
			return io.EOF
		case changesDisk(w):
			return b.Add(w)
		}
		return b.Advance(w.LSN, w.Time)
	}
	var err error
	if recent, done := m.in.disks.Recent(nil, from, mirrorBatch); done == nil {
		err = m.in.journal.Visit(from, add)
	} else {
		for i := 0; i < len(recent) && err == nil; i++ {
			err = add(&recent[i])
		}
		done()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	d, err := b.Finish()
	if err != nil {
		return nil, err
	}
	return d.Encoded(), nil
}

func changesDisk(w *redoubt.Write) bool { return w.Kind == redoubt.KindWrite || w.Kind.Zeroes() }

// check reports whether err is nil, and gives up the log if err shows that its node has failed.
func (m *mirror) check(l *remoteLog, err error) bool {
	if errors.Is(err, redoubt.ErrFenced) {
		m.ended.Store(true)
	} else if errors.Is(err, redoubt.ErrJournalFull) {
		m.complaints.Warn(m.o.Logger, m.o.Now(), "full "+string(l.node), "the standby's log is full, so flushes wait until more writes are stored as recovery points", "group", string(m.in.Group), "node", l.node, "err", err)
	} else if err != nil && m.ctx.Err() == nil {
		m.complaints.Warn(m.o.Logger, m.o.Now(), "standby "+string(l.node), "cannot copy flushed writes to a standby node; trying another node", "group", string(m.in.Group), "node", l.node, "err", err)
		if m.failed[l.node] = time.Now(); l == m.log {
			m.log = nil
		}
		if l == m.named && (errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrFailed)) {
			m.named = nil
		}
	}
	return err == nil
}

// run renews the lease and keeps a standby as the policy says, until ctx is done or the epoch is over.
func (m *mirror) run(ctx context.Context) {
	defer m.ended.Store(true)
	for range uptime.NowAndAligned(ctx, renewEvery) {
		g, s, _, err := m.serving(m.in.Group, m.in.Epoch)
		if errors.Is(err, redoubt.ErrFenced) {
			return
		}
		if s.Standby != "" && cmp.Or(m.in.disks.Err(), m.in.journal.Err()) != nil {
			return // The standby takes over.
		}
		m.turn <- struct{}{}
		err = m.renew(ctx, g, s)
		<-m.turn
		if err != nil && ctx.Err() == nil {
			m.complaints.Warn(m.o.Logger, m.o.Now(), "lease", "cannot change the standby node, so the clients of the production disks have to wait; retrying", "group", string(g.ID), "err", err, "hint", redoubt.Hint(err))
		}
	}
}

func (m *mirror) renew(ctx context.Context, g catalog.Group, s Serving) error {
	wanted := m.FlushesOnSite(g)
	if wanted && !m.on.Swap(true) {
		m.flushed.raise(m.in.journal.Durable())
	}
	if l := m.log; l != nil && wanted && l.id == s.Log {
		n, _ := m.o.Node.Catalog().Node(l.node)
		if m.check(l, m.call(ctx, l, standbyRequest{Flushed: m.flushed.get()}, 0)) && n.State == catalog.NodeActive {
			return m.replaceSlow(ctx, g, l)
		}
	}
	m.log = nil
	next := &remoteLog{}
	if wanted {
		next = m.newLog(ctx, m.Candidates(g))
		if next.node == "" && m.worthRetrying(s) {
			m.log = m.named
			return nil
		}
	}
	if next.node != "" || s.Standby != "" || m.lease.Load() != nil {
		if err := m.record(ctx, next); err != nil {
			return err
		}
	}
	m.on.Store(wanted)
	return nil
}

// worthRetrying reports whether a log that has failed is better than none, because it has flushed
// writes that are not safe, and has worked until recently.
func (m *mirror) worthRetrying(s Serving) bool {
	if m.named == nil || m.named.id != s.Log {
		return false
	}
	return m.settled() < m.flushed.get() && time.Since(*m.lease.Load()) < releaseDelay
}

// replaceSlow replaces a standby that works, if another node has much faster storage.
func (m *mirror) replaceSlow(ctx context.Context, g catalog.Group, old *remoteLog) error {
	if time.Now().Before(m.keepSlow) {
		return nil
	}
	faster := func(n catalog.NodeInfo) bool { return m.o.Node.Slower(old.node, n.ID) }
	if !slices.ContainsFunc(m.o.Node.Catalog().Nodes(), faster) { // Candidates would list all groups.
		return nil
	}
	next := m.newLog(ctx, slices.DeleteFunc(m.Candidates(g), func(n redoubt.NodeID) bool { return !m.o.Node.Slower(old.node, n) }))
	if next.node == "" {
		return nil
	}
	m.o.Logger.Warn("replacing the standby node, because its storage is slow", "group", string(g.ID), "old", old.node, "new", next.node)
	m.keepSlow = time.Now().Add(m.slowPause.Next())
	return m.record(ctx, next)
}

// newLog returns a log on one of the nodes that has all flushed writes, or an empty remoteLog if there is none for now.
func (m *mirror) newLog(ctx context.Context, nodes []redoubt.NodeID) *remoteLog {
	if m.in.journal.Held(m.settled(), m.flushed.get()) > standbyMax/2 { // The log would be full too soon.
		return &remoteLog{}
	}
	failedLately := func(n redoubt.NodeID) bool { return time.Since(m.failed[n]) < standbyRetry }
	for _, n := range slices.DeleteFunc(nodes, failedLately) {
		l := &remoteLog{node: n, id: strings.ToLower(rand.Text())}
		if m.check(l, m.call(ctx, l, standbyRequest{Create: true}, 0)) && m.check(l, m.fill(l, m.flushed.get())) {
			return l
		}
	}
	return &remoteLog{}
}

// record names l in the document. Without a standby no lease is needed, and flushes wait until their writes are safe.
func (m *mirror) record(ctx context.Context, l *remoteLog) error {
	m.log, m.named = nil, nil
	// A standby waits for longer than a lease after it first sees its name.
	lease := new(time.Now().Add(leaseTime))
	m.lease.CompareAndSwap(nil, lease)
	ctx, cancel := context.WithTimeout(ctx, leaseTime)
	defer cancel()
	err := m.amendServing(ctx, m.in.Group, m.in.Epoch, func(s *Serving) {
		s.Standby, s.Log, s.Hydrate, s.TakeoverError = l.node, l.id, m.in.Hydrate, ""
		s.Stopped = s.Stopped && m.silenced.Load() // An earlier process may have set it late.
	})
	if err != nil {
		return err
	}
	if l.node == "" {
		l, lease = nil, nil
	}
	m.log, m.named = l, l
	m.lease.Store(lease)
	return nil
}

// stop ends all replies when the daemon shuts down, and tries to tell the standby that it lacks nothing.
func (m *mirror) stop() {
	if m.lease.Load() == nil || m.silenced.Swap(true) {
		return
	}
	m.in.addresses.withdraw(m.in)
	m.in.disks.SetReadOnly(redoubt.ErrClosed) // Later writes would be reported as lost, although their clients repeat them.
	ctx, cancel := context.WithTimeout(m.ctx, takeoverAfter)
	defer cancel()
	if m.syncAndFlush(ctx, m.in.Head().LSN) == nil {
		// If this fails, a takeover treats the clients as after a power cut.
		_ = m.amendServing(ctx, m.in.Group, m.in.Epoch, func(s *Serving) { s.Stopped, s.Generation = true, m.in.ClientGeneration() })
	}
}

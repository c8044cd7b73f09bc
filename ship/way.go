package ship

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/journal"
)

// WayOptions let a Sender ship through relays. A journal that has used one needs them for good.
type WayOptions struct {
	Custody     *Custody
	Relays      Relays           // nil: none is named any more
	Credentials *pki.Credentials // sign warrants
	Life        func() *Life     // as in a Hello, never nil; asked often
	Policy      func() WayPolicy // asked often
}

// WayPolicy is what a group wants of relays at present.
type WayPolicy struct {
	Copies int           // relays that get each delta, at least 1
	Wait   time.Duration // for a silent one that holds entrusted writes
	Rate   int64         // see Terms
	Urgent bool
}

// mode is what the connection to the secondary is for. See DESIGN.md, "Through relays".
type mode int

const (
	unconnected mode = iota
	direct           // it carries the deltas
	bound            // relays carry them, of a run that begins and ends with it
	watching         // relays carry them, of a free run
)

// steerEvery is how often the way is decided.
const steerEvery = 50 * time.Millisecond

// errOtherWay ends a session or a run that nothing is wrong with.
var errOtherWay = errors.New("the replication path has changed")

// way decides where a Sender's deltas go.
type way struct {
	s         *Sender
	o         *WayOptions
	cur       *journal.Cursor
	lines     []*line
	deposited atomic.Uint64
	second    atomic.Bool // the secondary takes this host for a copy of the source
	status    atomic.Pointer[WayStatus]

	mu     sync.Mutex // held over a decision and what it does
	mode   mode
	hangUp context.CancelCauseFunc // ends the connection
	to     *depositor              // of the bound or the free run; nil: there is none
	free   *session                // the free run
	retry  time.Time               // before it, no free run begins
	older  bool                    // the group's owner takes no deliveries
	doubt  bool                    // it is not where a free run would take it to be
	void   Run                     // as it said last
	patience
}

// steer returns the way of one Run. Its goroutines end with ctx.
func (s *Sender) steer(ctx context.Context, wg *sync.WaitGroup, cur *journal.Cursor) *way {
	y := &way{s: s, o: s.o.Way, cur: cur}
	if awaited := y.o.Custody.lastRelayOnly(cur.Acked()); awaited != 0 { // they lag also while no run begins
		s.rewind(cur, awaited+1)
	}
	if y.o.Relays != nil {
		h := y.hello()
		for _, name := range y.o.Relays.Names() {
			l := &line{name: name}
			y.lines = append(y.lines, l)
			wg.Go(func() { l.keep(ctx, y, h.account()) })
		}
	}
	wg.Go(func() {
		for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, steerEvery) {
			if err := y.decide(ctx); err != nil && ctx.Err() == nil {
				s.o.Complaints.Warn(s.o.Logger, s.o.Now(), causeOf(err), "sending writes to the relay was interrupted", "err", err, "hint", redoubt.Hint(err))
			}
		}
		y.mu.Lock()
		defer y.mu.Unlock()
		_ = y.look() // for the last acks; the next Run makes up for a failure
		y.endFree()
	})
	return y
}

func (y *way) hello() Hello {
	h := y.s.o.Hello()
	h.Epoch = y.s.o.Journal.Epoch()
	return h
}

// decide does one round.
func (y *way) decide(ctx context.Context) error {
	y.mu.Lock()
	defer y.mu.Unlock()
	defer y.publish()
	if err := errors.Join(y.look(), y.losePatience()); err != nil {
		return err
	}
	want, lines, settled := y.choose()
	if !settled {
		return nil
	}
	if y.mode != unconnected && !y.connectedAs(want, lines) {
		y.hangUp(errOtherWay)
	}
	if x := y.free; x != nil {
		failure := context.Cause(x.ctx)
		if failure == nil && want == watching && y.to.serves(lines) && y.intact() {
			return nil
		}
		if y.endFree(); failure != nil {
			y.retry = time.Now().Add(y.s.o.Heartbeat / 2)
			return failure
		}
	}
	if connectionSends := y.mode == direct || y.mode == bound; want != watching || len(lines) == 0 || connectionSends {
		return nil
	}
	return y.beginFree(ctx, lines)
}

// connectedAs reports whether the open connection already has that mode, and if it is bound, those relays.
func (y *way) connectedAs(want mode, lines []*line) bool {
	return y.mode == want && (want != bound || y.to.serves(lines))
}

// look hears the relays.
func (y *way) look() error {
	now, acked := time.Now(), y.cur.Acked()
	for _, l := range y.lines {
		if l.look(now, acked); l.depot != nil && y.second.Load() {
			_ = l.depot.Close() // it only hangs up
		}
	}
	rising := y.free != nil && !slices.ContainsFunc(y.to.lines, func(l *line) bool { return l.holding.Full })
	return y.o.Custody.updateReach(slices.Collect(maps.Values(holdings(y.lines))), y.o.Policy().Copies, rising, acked, y.o.Life())
}

// choose says which way is right. It is not settled while a relay that would be taken is being dialled.
func (y *way) choose() (want mode, lines []*line, settled bool) {
	p, awaited := y.o.Policy(), y.o.Custody.lastRelayOnly(y.cur.Acked()) != 0
	for _, l := range y.lines {
		switch {
		case len(lines) == p.Copies, l.err != nil, time.Now().Before(l.shunned):
		case l.depot == nil:
			return watching, nil, false
		case y.mode == direct && (p.Urgent || time.Since(l.since) < y.s.o.Heartbeat): // it works: no haste
		default:
			lines = append(lines, l)
		}
	}
	// Entrusted writes are not spread over more relays than need be.
	if awaited && y.to != nil && len(y.to.lines) == len(lines) && y.to.serves(y.to.lines) {
		lines = y.to.lines
	}
	_, gap := y.o.Custody.Gap()
	switch {
	case awaited:
	case len(lines) == 0 || y.older:
		return direct, nil, true
	case gap || y.doubt || y.s.beforeCopy():
		return bound, lines, true
	}
	return watching, lines, true
}

// intact reports whether the free run still counts, and no relay has lost of it what the journal has.
func (y *way) intact() bool {
	l, acked := y.o.Custody.ledger(), y.cur.Acked()
	floor := max(acked, y.o.Custody.lastRelayOnly(acked))
	return l.Run == y.to.run && l.Life != "" && !slices.ContainsFunc(y.to.lines, func(at *line) bool {
		return at.holding.Run == l.Run && at.holding.First > max(floor, at.holding.Committed)+1
	})
}

func (y *way) beginFree(ctx context.Context, lines []*line) error {
	c := y.o.Custody
	if _, gap := c.Gap(); gap || c.ledger().Epoch == 0 || time.Now().Before(y.retry) {
		return nil
	}
	run, start, err := c.beginFreeRun(holdings(lines), y.cur.Acked(), y.o.Life())
	if err != nil {
		return err
	}
	y.to = y.newDepositor(lines, run, start)
	y.free = y.s.freeRun(ctx, y.to, y.hello())
	return nil
}

func (y *way) endFree() {
	if y.free != nil {
		y.free.end(errOtherWay)
		y.free.wg.Wait()
		y.free, y.to = nil, nil
		y.o.Custody.stopDepositing()
	}
}

// purpose is what a connection says of itself in its Hello, and where its deltas go.
type purpose struct {
	run   Run
	watch bool
	to    *depositor
}

// connect decides what a new connection is for. disconnect follows, also after an error.
func (y *way) connect(hangUp context.CancelCauseFunc) (purpose, error) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if err := y.look(); err != nil {
		return purpose{}, err
	}
	y.mode, y.hangUp = watching, hangUp
	watch := purpose{run: y.o.Custody.ledger().Void, watch: true}
	want, lines, _ := y.choose()
	if want == watching {
		return watch, nil
	}
	y.endFree()
	run, err := y.o.Custody.beginBoundRun(holdings(lines), y.cur.Acked())
	if err != nil || run == 0 {
		return watch, err
	}
	if y.mode = want; want == bound {
		y.to = y.newDepositor(lines, run, 0)
	}
	return purpose{run: run, to: y.to}, nil
}

func (y *way) disconnect() {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.mode == bound {
		y.to = nil
	}
	y.mode = unconnected
}

// welcomed takes the answer to h, and returns errOtherWay if the connection is of no use as it is.
func (y *way) welcomed(h *Hello, w *Welcome) error {
	y.mu.Lock()
	defer y.mu.Unlock()
	if w.Refused() || w.Accepted {
		y.second.Store(w.Refused())
	}
	if w.Sealed && w.Epoch == h.Epoch {
		if err := y.o.Custody.noteSecondary(h.Epoch, w.Run); err != nil {
			return err
		}
		y.void = w.Run
	}
	if !w.Accepted || w.Epoch != h.Epoch {
		return nil
	}
	at := w.resume(h.Epoch)
	y.older = !w.Sealed
	y.doubt = w.Gap || at < y.cur.Acked() || at > y.o.Life().Sent
	if h.Relayed && y.older || h.Watch && y.doubt {
		return errors.Join(errOtherWay, y.o.Custody.stopWaiting())
	}
	return nil
}

// publish tells the relays their terms, and Status how things are.
func (y *way) publish() {
	p, acked := y.o.Policy(), y.cur.Acked()
	whole, _, _ := y.s.keep.status(acked)
	terms := Terms{Rate: p.Rate, Urgent: p.Urgent, Committed: acked, Whole: whole, Entrusted: y.o.Custody.lastRelayOnly(acked), Void: y.void}
	if y.doubt { // the cursor may be ahead of the secondary
		terms.Committed, terms.Whole = 0, 0
	}
	st := &WayStatus{Deposited: y.deposited.Load(), Held: max(acked, terms.Entrusted, y.o.Custody.Reach().One), WaitsUntil: y.until}
	var used []*line
	if y.to != nil {
		used = y.to.lines
	}
	// One relay delivers, unless none of those that have the next write is able to.
	all := slices.Concat(used, y.lines)
	able := slices.IndexFunc(all, func(l *line) bool {
		getsNext := slices.Contains(used, l) && y.to.start <= acked+1
		usable := l.depot != nil && l.holding.Stuck == ""
		return usable && (l.has(acked+1) || getsNext)
	})
	for _, l := range y.lines {
		anotherDelivers := able >= 0 && l != all[able] && slices.Index(used, l) != 0
		terms.Standby = y.mode == direct || anotherDelivers
		l.tell(terms)
		r := RelayStatus{Name: l.name, Connected: l.depot != nil, InUse: slices.Contains(used, l), Err: l.err, Holding: l.holding}
		switch {
		case r.Err != nil:
		case y.older:
			r.Err = errOlder
		case time.Now().Before(l.shunned):
			r.Err = errShunned
		}
		st.Relays = append(st.Relays, r)
	}
	y.status.Store(st)
}

package ship

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/journal"
)

// session is one connection of a Sender. Five goroutines work on it: produce builds deltas,
// secure waits until the journal has made them durable, ship sends them, and sendHeartbeats and
// readReplies do what their names say. The first that fails ends them all.
type session struct {
	s     *Sender
	cur   *journal.Cursor
	conn  *wire.Conn // nil in a free run
	hello Hello
	to    *depositor // takes the deltas; nil: conn does

	points bool   // the receiver had a baseline
	delays Delays // as they were told last; owned by sendHeartbeats

	ctx  context.Context
	end  context.CancelCauseFunc
	wg   sync.WaitGroup
	free chan struct{} // window: a delta may be made for each token

	acked redoubt.LSN // owned by readReplies
	gap   gapState

	dirty      map[redoubt.DiskID][]redoubt.Extent // written by readReplies, read after dirtyDone
	dirtyCount int
	dirtyDone  chan struct{}
}

// session connects to addr and ships until something fails. accepted says that
// the receiver had opened a stream.
func (s *Sender) session(ctx context.Context, addr string, cur *journal.Cursor) (redirect string, accepted bool, err error) {
	s.update(func(st *SenderStatus) { st.Peer = addr })
	dctx, cancel := context.WithTimeout(ctx, dialTimeout)
	conn, err := s.o.Dial(dctx, addr)
	cancel()
	if err != nil {
		return "", false, err
	}
	defer conn.Close()
	var p purpose
	if s.way != nil {
		var hangUp context.CancelCauseFunc
		ctx, hangUp = context.WithCancelCause(ctx)
		defer func() {
			if s.way.disconnect(); errors.Is(context.Cause(ctx), errOtherWay) {
				err = errOtherWay
			}
			hangUp(nil)
		}()
		if p, err = s.way.connect(hangUp); err != nil {
			return "", false, err
		}
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	h := s.o.Hello()
	j := s.o.Journal
	head := j.Head()
	h.Epoch, h.Head, h.HeadTime, h.Tail = head.Epoch, head.LSN, j.HeadTime(), max(h.Tail, j.Tail())
	h.Whole, h.Notices = s.o.Keep != "", s.o.OnNotice != nil
	gap, gave := j.Gap() // before the answer: what is given up later, the next Hello tells
	if gave {
		h.GivenUp, h.Acked = gap.UpTo, cur.Acked()
	}
	h.Run, h.Watch, h.Relayed = p.run, p.watch, p.watch || p.to != nil
	h.DiffersAt, h.LacksGapList = s.differsAt, s.lacksList
	w, err := exchange(conn, h)
	s.noteTroubles(w.Troubles)
	if said := new(redoubt.RemoteError); err == nil || errors.As(err, &said) {
		s.noteContact()
	}
	if err != nil {
		return "", false, err
	}
	// A later epoch ends this stream, whatever else the answer says. But only the group's owner tells a
	// writer how its new epoch begins, such as with a comparison, so a writer follows a redirect first.
	if stillWriter := w.Writer == "source/"+h.Source; w.Epoch > h.Epoch && (w.Redirect == "" || !stillWriter) {
		w.Fenced = true
	}
	if err := s.checkHistory(ctx, &h, &w); err != nil {
		return "", true, err
	}
	if s.o.OnWelcome != nil {
		s.o.OnWelcome(w)
	}
	if s.way != nil {
		if err := s.way.welcomed(&h, &w); err != nil {
			return "", false, err
		}
	}
	switch {
	case w.Refused():
		return "", false, w.RefusedError("replicate group", h.Group)
	case w.Lost != "", !w.Compare.IsZero() && w.Epoch > h.Epoch:
		return "", false, &LostError{Welcome: w}
	case w.Fenced:
		return "", false, &FencedError{Welcome: w}
	case w.Redirect != "":
		return w.Redirect, false, nil
	case !w.Accepted:
		return "", false, &redoubt.Error{Op: "replicate to", Object: addr, Err: fmt.Errorf("the other site does not accept writes: %s: %w", w.Reason, redoubt.ErrUnavailable)}
	case h.Cuts && !w.Cuts:
		return "", false, errNoCuts(h.Group)
	case w.Epoch < h.Epoch:
		return "", false, &redoubt.Error{Op: "replicate to", Object: addr, Err: fmt.Errorf("the other site is still in epoch %d, but this site is in epoch %d: %w", w.Epoch, h.Epoch, redoubt.ErrUnavailable)}
	}
	s.keep.begin(w.Whole)
	x := &session{s: s, cur: cur, conn: newSenderConn(conn, s.o.PeerTimeout), hello: h, to: p.to, free: make(chan struct{}, s.o.Window), dirtyDone: make(chan struct{})}
	x.ctx, x.end = context.WithCancelCause(ctx)
	x.conn.Out = &limitedWriter{ctx: x.ctx, conn: conn, rate: s.o.RateLimit}
	x.points = w.Baseline != 0
	defer x.end(nil)
	stop2 := context.AfterFunc(x.ctx, func() { conn.Close() })
	defer stop2()
	if h.Watch {
		return "", true, x.watch(w)
	}
	s.mu.Lock()
	s.inflight = nil // of free runs
	s.mu.Unlock()
	if err = x.reconcileGap(gap, gave, w); err == nil {
		x.run(w, addr)
		err = context.Cause(x.ctx)
	}
	s.mu.Lock()
	s.inflight = nil
	s.st.Connected, s.st.Gap = false, false
	s.mu.Unlock()
	return "", true, err
}

// watch receives the acks for deltas that relays carry, until something fails.
func (x *session) watch(w Welcome) error {
	at := w.resume(x.hello.Epoch)
	if err := x.ack(redoubt.Position{Epoch: x.hello.Epoch, LSN: at}); err != nil {
		return err
	}
	if err := x.write(frameBegin, encodeNumbers(uint64(at+1))); err != nil {
		return err
	}
	x.s.update(func(st *SenderStatus) {
		st.Connected, st.LastError, st.Baseline = true, nil, cmp.Or(w.Baseline, st.Baseline)
		st.Connects++
	})
	defer x.s.update(func(st *SenderStatus) { st.Connected = false })
	x.spawn(x.readReplies)
	x.spawn(x.sendHeartbeats)
	x.wg.Wait()
	return context.Cause(x.ctx)
}

// run returns when all goroutines of the session have ended.
func (x *session) run(w Welcome, addr string) {
	x.spawn(x.readReplies)
	x.spawn(x.sendHeartbeats)
	if err := x.stream(w, addr); err != nil {
		x.end(err)
	}
	x.wg.Wait()
}

func (x *session) spawn(fn func() error) {
	x.wg.Go(func() {
		if err := fn(); err != nil {
			x.end(err)
		}
	})
}

// stream finds out where to start, says so, and starts shipping.
func (x *session) stream(w Welcome, addr string) error {
	start, err := x.start(w)
	if err != nil {
		return err
	}
	s := x.s
	s.mu.Lock()
	s.inflight = nil
	s.st.Connected, s.st.LastError = true, nil
	s.st.Connects++
	s.st.Baseline = w.Baseline
	s.st.Acked = redoubt.Position{Epoch: x.hello.Epoch, LSN: start - 1}
	s.mu.Unlock()
	if err := x.write(frameBegin, encodeNumbers(uint64(start))); err != nil {
		return err
	}
	s.differsAt = 0 // the receiver begins again, or has the same history
	s.o.Logger.Info("replication started", "peer", addr, "epoch", x.hello.Epoch, "from", start)
	return x.build(start)
}

// build starts to make deltas and to ship them.
func (x *session) build(start redoubt.LSN) error {
	if x.to != nil {
		if err := x.to.begin(x.ctx, x.hello, start); err != nil {
			return err
		}
	}
	for range x.s.o.Window {
		x.free <- struct{}{}
	}
	made, safe := make(chan parcel), make(chan parcel)
	x.spawn(func() error { return x.produce(start, made) })
	x.spawn(func() error { return x.secure(made, safe) })
	x.spawn(func() error { return x.ship(safe) })
	return nil
}

// start returns the LSN to begin with, after checking that our journal has it.
func (x *session) start(w Welcome) (redoubt.LSN, error) {
	j := x.s.o.Journal
	fail := func(err error, hint string) (redoubt.LSN, error) {
		return 0, &redoubt.Error{Op: "resume replication of", Object: string(x.hello.Group), Hint: hint, Err: err}
	}
	if err := x.fold(w); err != nil {
		return fail(err, "")
	}
	var start redoubt.LSN
	if w.Resync {
		if x.s.o.OnResync == nil {
			return fail(fmt.Errorf("the other site requires a resynchronisation: %w", redoubt.ErrState), "")
		}
		select {
		case <-x.dirtyDone:
		case <-x.ctx.Done():
			return 0, context.Cause(x.ctx)
		}
		var err error
		if start, err = x.s.o.OnResync(x.ctx, w, x.dirty); err != nil {
			return fail(err, "")
		}
		if start == 0 {
			return fail(fmt.Errorf("the resynchronisation cannot start at LSN 0: %w", redoubt.ErrInvalid), "")
		}
	} else {
		start = w.resume(x.hello.Epoch) + 1
	}
	head, tail := j.Head(), j.Tail()
	switch {
	case head.Epoch != x.hello.Epoch:
		return fail(fmt.Errorf("the group's epoch changed to %d while connecting: %w", head.Epoch, redoubt.ErrUnavailable), "")
	case start > head.LSN+1:
		return fail(fmt.Errorf("the other site has writes up to position %d:%d, but the local journal ends earlier, at position %s: %w", x.hello.Epoch, start-1, head, ErrDiverged),
			"the journal was lost or has a different write history; nothing is overwritten at the other site")
	case start < tail && !x.gapOpen():
		return fail(fmt.Errorf("the other site has writes only up to LSN %d, and the local journal no longer has the next ones: it begins at LSN %d: %w", start-1, tail, redoubt.ErrGap),
			"a resynchronisation is needed, because the missing writes are no longer in the journal")
	}
	// What the receiver has committed it has acknowledged, even if the ack was lost.
	if start-1 > x.cur.Acked() {
		if err := x.cur.Ack(start - 1); err != nil {
			return fail(fmt.Errorf("%w: %w", errJournal, err), "")
		}
	}
	return start, nil
}

func (x *session) write(typ uint8, body ...[]byte) error {
	return x.explain(x.conn.Send(typ, body...))
}

// explain returns the reason for a failed write, or nil for nil. It waits briefly for readReplies
// to get the receiver's error, which is more useful than "broken pipe".
func (x *session) explain(err error) error {
	if err == nil {
		return nil
	}
	if cause := uptime.Sleep(x.ctx, 500*time.Millisecond); cause != nil {
		return cause
	}
	return x.unavailable(err)
}

func (x *session) unavailable(err error) error {
	return &redoubt.Error{Op: "replicate to", Object: x.conn.RemoteAddr().String(), Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, err)}
}

// sendHeartbeats sends the journal's head and the clock about once a second.
func (x *session) sendHeartbeats() error {
	j := x.s.o.Journal
	for range uptime.NowAndAligned(x.ctx, x.s.o.Heartbeat) {
		if err := x.sendDelays(); err != nil {
			return err
		}
		x.conn.Lock() // before the clock is read: a slow frame would make it seem behind
		b := encodeNumbers(uint64(j.Head().LSN), uint64(j.HeadTime()), uint64(x.s.o.Now().UnixNano()))
		err := x.conn.SendLocked(frameHeartbeat, b)
		x.conn.Unlock()
		if err != nil {
			return x.explain(err)
		}
	}
	return context.Cause(x.ctx)
}

// readReplies handles the receiver's frames. It fails if none arrives for PeerTimeout.
func (x *session) readReplies() error {
	for {
		typ, b, err := x.conn.Next()
		if err != nil {
			if x.ctx.Err() != nil {
				return context.Cause(x.ctx)
			}
			if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
				err = fmt.Errorf("%w for %s", errSilent, x.s.o.PeerTimeout)
			}
			return x.unavailable(err)
		}
		x.s.noteContact()
		if err := x.handleFrame(typ, b); err != nil {
			return err
		}
	}
}

func (x *session) handleFrame(typ uint8, b []byte) error {
	switch typ {
	case frameAlive:
		return nil
	case frameAck:
		v, err := decodeNumbers(b, 2)
		if err != nil {
			return err
		}
		return x.ack(redoubt.Position{Epoch: redoubt.Epoch(v[0]), LSN: redoubt.LSN(v[1])})
	case frameWhole:
		v, err := decodeNumbers(b, 2)
		if err != nil {
			return err
		}
		return x.whole(redoubt.Position{Epoch: redoubt.Epoch(v[0]), LSN: redoubt.LSN(v[1])})
	case frameNotice:
		if x.s.o.OnNotice == nil {
			return wire.BadFrame("the other site sent a notification that was not requested")
		}
		x.s.o.OnNotice()
		return nil
	case frameTroubles:
		list, err := decodeTroubles(b)
		x.s.noteTroubles(list)
		return err
	case frameError:
		return wire.DecodeError("replicate to", x.conn.RemoteAddr().String(), b)
	case frameDirty, frameDirtyEnd:
		return x.takeDirty(typ, b)
	}
	return wire.Unexpected(typ)
}

func (x *session) takeDirty(typ uint8, b []byte) error {
	select {
	case <-x.dirtyDone:
		return wire.BadFrame("the other site sent more changed disk ranges after it had marked their list as complete")
	default:
	}
	if x.dirty == nil {
		x.dirty = map[redoubt.DiskID][]redoubt.Extent{}
	}
	if typ == frameDirtyEnd {
		close(x.dirtyDone)
		return nil
	}
	n, err := decodeDirty(b, x.dirty)
	if x.dirtyCount += n; err == nil && x.dirtyCount > maxDirty {
		err = wire.BadFrame("the other site sent too many changed disk ranges")
	}
	return err
}

// ack moves the cursor and the window. It may be above what this session has
// shipped, when deltas of the session before were committed late; but an ack of
// what is not even durable here was never shipped: it ends the session.
func (x *session) ack(p redoubt.Position) error {
	s := x.s
	if durable := s.o.Journal.Durable(); p.Epoch != x.hello.Epoch || p.LSN > durable || p.LSN < x.acked {
		return wire.BadFrame("the other site acknowledged position %s, but an LSN between %d and %d of epoch %d was expected", p, x.acked, durable, x.hello.Epoch)
	}
	x.acked = p.LSN
	s.mu.Lock()
	if p.LSN > s.st.Acked.LSN {
		s.st.Damage = nil
	}
	s.st.Acked = p
	n := 0
	for n < len(s.inflight) && s.inflight[n].last <= p.LSN {
		s.ackedTime, s.ackedAt = s.inflight[n].lastTime, time.Now()
		n++
	}
	s.inflight = s.inflight[n:]
	s.mu.Unlock()
	if err := x.cur.Ack(p.LSN); err != nil {
		return &redoubt.Error{Op: "save the replication progress for", Object: s.o.Cursor, Err: fmt.Errorf("%w: %w", errJournal, err)}
	}
	if err := x.settleGap(p.LSN); err != nil {
		return err
	}
	if s.o.OnAck != nil {
		s.o.OnAck()
	}
	for ; n > 0 && !x.hello.Watch; n-- {
		x.free <- struct{}{}
	}
	return s.keep.settle(p.LSN)
}

// whole notes how far the receiver has all of its redundancy. It may fall.
func (x *session) whole(p redoubt.Position) error {
	if p.Epoch != x.hello.Epoch || !x.hello.Whole {
		return wire.BadFrame("unexpected message from the other site: it confirms fully redundant storage of the writes up to position %s, but no confirmation was requested or the position is outside the current epoch %d", p, x.hello.Epoch)
	}
	x.s.keep.learn(p.LSN)
	return x.s.keep.settle(x.cur.Acked())
}

package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
	"github.com/redoubt-dr/redoubt/ship"
)

// intake is the relay's end of a deposit. A host sends a delta only when it was granted room, so
// its terms are heard also while the relay is full.
type intake struct {
	*line
	a        *account
	frames   chan frame   // for store
	granted  atomic.Int64 // bytes that the next delta may have
	unsynced bell.Bell
}

type frame struct {
	typ  uint8
	body []byte
}

func (r *Relay) serve(conn net.Conn, peer pki.Identity) {
	defer conn.Close()
	l := newLine(r.ctx, conn, r.o.Silence)
	context.AfterFunc(l.ctx, func() { // a connection that fails to take a deadline is closed
		_ = conn.SetReadDeadline(time.Now())
		_ = conn.SetWriteDeadline(time.Now().Add(r.o.Silence))
	})
	l.hangUp(r.admit(l, peer.Name))
	var broken *net.OpError
	if err := context.Cause(l.ctx); r.ctx.Err() == nil && !errors.Is(err, io.EOF) {
		_ = l.conn.SendError(err) // if the host still listens
		if !errors.As(err, &broken) {
			r.causes.Warn(r.o.Logger, time.Now(), peer.Name, "a host's connection to the relay failed", "host", peer.Name, "err", err)
		}
	}
}

func (r *Relay) admit(l *line, host string) error {
	if err := l.conn.Greet(); err != nil {
		return err
	}
	h, err := expect[hello](l, frameHello)
	if err != nil {
		return err
	}
	r.recognise(host, h.Instance)
	a, err := r.seat(key{host, h.Account})
	if err != nil {
		return err
	}
	defer func() { <-a.seat }()
	a.change(func(s *state) { s.hangUp = l.hangUp })
	defer a.change(func(s *state) { s.hangUp, s.full, s.terms.Standby, s.terms.Urgent = nil, false, false, false })
	a.retry.Ring()
	if err := l.conn.SendJSON(frameWelcome, welcome{r.instance, a.holding()}); err != nil {
		return err
	}
	in := &intake{line: l, a: a, frames: make(chan frame, 1), unsynced: bell.New()}
	var running sync.WaitGroup
	for _, job := range []func() error{in.listen, in.store, in.sync} {
		running.Go(func() { l.hangUp(job()) })
	}
	_ = sendUpdates(l, frameHolding, a.news, a.holding) // listen finds the end, behind the host's last terms
	running.Wait()
	if err := a.spool.Rest(); err != nil {
		a.warn("the relay cannot store writes in its spool", err)
	}
	return nil
}

// seat returns the account when no other connection has it. One that lives is not displaced: the
// newcomer may be a copy of the host.
func (r *Relay) seat(k key) (*account, error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	for patience := time.After(2 * beat); r.ctx.Err() == nil; {
		a, err := r.account(k)
		if err != nil {
			return nil, err
		}
		select {
		case a.seat <- struct{}{}:
			if a.ctx.Err() == nil {
				return a, nil
			}
			<-a.seat
		case <-patience:
			return nil, &redoubt.Error{Op: "open the spool of", Object: k.String(), Err: fmt.Errorf("another connection is using the spool: %w", redoubt.ErrUnavailable),
				Hint: "if this error persists, two hosts are using the same certificate"}
		}
	}
	return nil, redoubt.ErrClosed
}

func (in *intake) listen() error {
	for {
		if _, err := in.in.Peek(1); err != nil { // a delta begins to come after its grant
			return err
		}
		in.conn.Max = max(ship.MaxWarrant, ship.SealLen+int(in.granted.Load()))
		typ, body, err := in.conn.Receive()
		if err != nil {
			return err
		}
		if typ == frameTerms {
			t, err := wire.DecodeJSON[ship.Terms](body)
			if err != nil {
				return err
			}
			in.a.hear(t)
			continue
		}
		in.granted.Store(0)
		select {
		case in.frames <- frame{typ, body}:
		case <-in.ctx.Done():
			return nil
		}
	}
}

// next returns a frame of type 0 when the connection is over.
func (in *intake) next() (f frame) {
	select {
	case f = <-in.frames:
	case <-in.ctx.Done():
	}
	return f
}

func (in *intake) store() (err error) {
	for begun := false; err == nil; {
		switch f := in.next(); {
		case f.typ == frameBegin:
			begun, err = true, in.begin(f.body)
		case f.typ == frameOffer && begun:
			err = in.take(f.body)
		default:
			err = wire.Unexpected(f.typ)
		}
	}
	return err
}

func (in *intake) begin(warrant []byte) error {
	w, err := ship.ParseWarrant(warrant)
	if err != nil {
		return err
	}
	if err := in.a.begin(w); err != nil {
		return err
	}
	return in.conn.Send(frameGrant)
}

func (a *account) begin(w *ship.Warrant) error {
	if of := (key{w.Source, w.Account}); of != a.key {
		return &redoubt.Error{Op: "start a stream of writes for", Object: a.folder(), Err: fmt.Errorf("according to its signed header, this stream belongs to a different spool (the relay's queue for another host, group or epoch), %s: %w", of.folder(), redoubt.ErrDenied)}
	}
	a.trimming.Lock()
	defer a.trimming.Unlock()
	if err := a.spool.Begin(spool.Run{Number: uint64(w.Run), Warrant: w.Encoded()}, w.Start); err != nil {
		return err
	}
	a.change(func(s *state) { // the secondary may have gone back; if not, it will say so
		s.committed, s.whole = min(s.committed, w.Start-1), min(s.whole, w.Start-1)
		s.begun, s.damaged = true, false
		a.recount()
	})
	a.retry.Ring()
	return nil
}

// take answers an offer when there is room, and stores the delta.
func (in *intake) take(offer []byte) error {
	fields := wire.Fields{Rest: offer}
	size := int64(fields.Int(ship.MaxDeltaSize))
	if err := fields.Err(); err != nil {
		return err
	}
	if err := in.a.reserve(in.ctx, size); err != nil {
		return err
	}
	defer in.a.release(size)
	in.granted.Store(size)
	if err := in.conn.Send(frameGrant); err != nil {
		return err
	}
	f := in.next()
	if f.typ != frameDelta || int64(len(f.body)) != ship.SealLen+size {
		return wire.Unexpected(f.typ)
	}
	d, err := ship.Parse(f.body[ship.SealLen:])
	if err != nil {
		return err
	}
	if d.Group != in.a.Group || d.Epoch != in.a.Epoch {
		return fmt.Errorf("the host sent writes of group %s, epoch %d, on a connection that it opened for another group or epoch: %w", d.Group, d.Epoch, redoubt.ErrInvalid)
	}
	return in.append(spool.Record{First: d.First, Last: d.Last, FirstTime: d.FirstTime, LastTime: d.LastTime, Seal: f.body[:ship.SealLen], Delta: d.Encoded()})
}

// append waits while the file system is full: others write to it too.
func (in *intake) append(r spool.Record) error {
	err := in.a.spool.Append(r)
	for ; vfs.IsNoSpace(err); err = in.a.spool.Append(r) {
		in.a.setFull(true)
		if err := uptime.Sleep(in.ctx, beat/2); err != nil {
			return err
		}
	}
	if err == nil {
		in.a.change(func(s *state) { s.full, s.received = false, s.received+int64(len(r.Delta)) })
		in.unsynced.Ring()
	}
	return err
}

// sync makes durable, in one go, all that came during the last sync.
func (in *intake) sync() error {
	for in.unsynced.Wait(in.ctx, nil) {
		if err := in.a.spool.Sync(); err != nil {
			return err
		}
		in.a.news.Ring()
	}
	return nil
}

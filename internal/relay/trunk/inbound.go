package trunk

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

const (
	// reportEvery is rare, because only the trimming of spools waits for reports: sources
	// have acknowledgements of their own.
	reportEvery = time.Second
	// unreadyFor is how long a gateway keeps its relays while it is not ready: over an election.
	unreadyFor = 5 * time.Second
)

// inbound is one connection at the gateway. Its reader never waits for a lane.
type inbound struct {
	g         *Gateway
	conn      *wire.Conn
	peer      pki.Identity
	ctx       context.Context
	cancel    context.CancelCauseFunc
	workers   sync.WaitGroup
	reportNow bell.Bell // rings when the relay may be waiting for a report
	ring      *ring

	mu         sync.Mutex // also guards the exits
	exits      map[uint64]*exit
	held       int  // of the window
	unreported int  // of the window, what is free and the relay does not know it
	warrants   int  // bytes of those that wait for an owner's answer
	trusted    bool // one was accepted: others get no room on the disk
}

func newInbound(g *Gateway, conn net.Conn, peer pki.Identity) *inbound {
	in := &inbound{g: g, conn: newConn(conn, relayTimeout), peer: peer, reportNow: bell.New(), exits: map[uint64]*exit{}}
	in.ctx, in.cancel = context.WithCancelCause(g.ctx)
	return in
}

// run returns why the connection ended.
func (in *inbound) run() error {
	context.AfterFunc(in.ctx, func() { in.conn.Close() })
	if err := in.greet(); err != nil {
		in.closeWithError(err)
		return err
	}
	defer in.g.leave(in)
	welcome := in.ring.ringState
	welcome.Links = true
	if err := in.conn.SendJSON(frameWelcome, welcome); err != nil {
		in.cancel(err)
	}
	in.workers.Go(func() { in.closeWithError(in.sendReports()) })
	in.closeWithError(in.read())
	in.workers.Wait()
	return context.Cause(in.ctx)
}

func (in *inbound) greet() error {
	_ = in.conn.SetDeadline(time.Now().Add(helloTimeout))
	if err := in.conn.Greet(); err != nil {
		return err
	}
	known, err := readRing(in.conn, frameHello)
	if err != nil {
		return err
	}
	if err := in.g.o.Ready(); err != nil {
		return err
	}
	return in.g.enter(in, known)
}

// closeWithError sends the reason to the relay, if possible, and ends the connection.
func (in *inbound) closeWithError(why error) {
	_ = in.send(frame{frameError, wire.EncodeError(why)})
	in.cancel(why)
}

func (in *inbound) write(f frame) {
	if err := in.send(f); err != nil {
		in.cancel(err)
	}
}

func (in *inbound) send(f frame) error {
	in.conn.Lock()
	defer in.conn.Unlock()
	if err := context.Cause(in.ctx); err != nil {
		return err
	}
	return in.conn.SendLocked(f.typ, f.body)
}

func (in *inbound) read() error {
	body, room, z := make([]byte, maxFrame), make([]byte, maxPiece), &inflater{}
	in.conn.Max, in.conn.Take = maxFrame, func(n int) []byte { return body[:n] }
	in.conn.SetIdleTimeout(relayTimeout, nil)
	for {
		typ, body, err := in.conn.Next()
		if err != nil {
			return err
		}
		var trusted bool
		in.locked(func() { trusted = in.trusted })
		switch f := (&wire.Fields{Rest: body}); {
		case typ == frameOpen:
			err = in.open(f)
		case typ == frameClose:
			in.locked(func() {
				if x := in.exits[f.Uvarint()]; x != nil {
					x.cancel(redoubt.ErrClosed)
				}
			})
		case trusted && (typ == framePiece || typ == frameFirstPiece):
			err = in.piece(z, room, frame{typ, body})
		case typ == frameClaim && len(body) <= blockSize:
			err = in.lend(body)
		case typ != frameAlive:
			err = wire.Unexpected(typ)
		}
		if err != nil {
			return err
		}
	}
}

// piece expands one, also for a lane that has ended: those to come may refer to it.
func (in *inbound) piece(z *inflater, room []byte, f frame) error {
	lane, packed, err := z.piece(f)
	if err != nil {
		return err
	}
	data, err := unpack(room, packed, in.ring)
	if err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if x := in.exits[lane]; x != nil {
		return x.gather(data)
	}
	return nil
}

// sendReports sends reports. If nothing has changed, every second one is still sent as a heartbeat.
func (in *inbound) sendReports() error {
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for sent, ready := time.Now(), time.Now(); ; {
		select {
		case <-in.ctx.Done():
			return context.Cause(in.ctx)
		case <-in.reportNow:
		case now := <-tick.C:
			if err := in.g.o.Ready(); err == nil {
				ready = now
			} else if now.Sub(ready) > unreadyFor {
				return err
			}
			if in.g.ringTooLarge(in.ring) {
				return errors.New("the node's disk is filling up, so the node is closing the relay's connection in order to shrink its deduplication cache")
			}
			in.reviewLimits()
		}
		if body := in.pendingReports(); len(body) > 0 || time.Since(sent) > reportEvery*3/2 {
			in.write(frame{frameReport, body})
			sent = time.Now()
		}
	}
}

// reviewLimits notes which hosts have come under a limit of their link, or have left it.
func (in *inbound) reviewLimits() {
	limited := map[string]bool{}
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, x := range in.exits {
		if _, known := limited[x.host]; !known {
			limited[x.host] = in.g.o.SharesLink(x.host)
		}
		x.current.shared = x.accepted && limited[x.host]
	}
}

func (in *inbound) pendingReports() (body []byte) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unreported = 0
	for id, x := range in.exits {
		if x.accepted && (x.reported == nil || *x.reported != x.current) {
			body = x.current.append(body, id)
			x.current.freed = 0
			x.reported = new(x.current)
		}
	}
	return body
}

func (in *inbound) locked(fn func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	fn()
}

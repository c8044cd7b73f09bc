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
	g       *Gateway
	conn    net.Conn
	peer    pki.Identity
	ctx     context.Context
	cancel  context.CancelCauseFunc
	workers sync.WaitGroup
	wmu     sync.Mutex // one frame at a time
	hurry   bell.Bell  // rings when the relay may be waiting for a report
	ring    *ring

	mu         sync.Mutex // also guards the exits
	exits      map[uint64]*exit
	held       int  // of the window
	unreported int  // of the window, what is free and the relay does not know it
	warrants   int  // bytes of those that wait for an owner's answer
	trusted    bool // one was accepted: others get no room on the disk
}

func newInbound(g *Gateway, conn net.Conn, peer pki.Identity) *inbound {
	in := &inbound{g: g, conn: conn, peer: peer, hurry: bell.New(), exits: map[uint64]*exit{}}
	in.ctx, in.cancel = context.WithCancelCause(g.ctx)
	return in
}

// run returns why the connection ended.
func (in *inbound) run() error {
	context.AfterFunc(in.ctx, func() { in.conn.Close() })
	if err := in.greet(); err != nil {
		in.quit(err)
		return err
	}
	defer in.g.leave(in)
	welcome := in.ring.ringState
	welcome.Links = true
	if err := writeRing(in.conn, frameWelcome, welcome); err != nil {
		in.cancel(err)
	}
	in.workers.Go(func() { in.quit(in.speak()) })
	in.quit(in.read())
	in.workers.Wait()
	return context.Cause(in.ctx)
}

func (in *inbound) greet() error {
	_ = in.conn.SetDeadline(time.Now().Add(helloTimeout))
	if err := wire.WritePreface(in.conn, tag()); err != nil {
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

// quit ends the connection, and tells the relay why if it still listens.
func (in *inbound) quit(why error) {
	_ = in.send(frame{frameError, wire.EncodeError(why)})
	in.cancel(why)
}

func (in *inbound) write(f frame) {
	if err := in.send(f); err != nil {
		in.cancel(err)
	}
}

func (in *inbound) send(f frame) error {
	in.wmu.Lock()
	defer in.wmu.Unlock()
	if err := context.Cause(in.ctx); err != nil {
		return err
	}
	_ = in.conn.SetWriteDeadline(time.Now().Add(relaySilence))
	return wire.WriteFrame(in.conn, f.typ, f.body)
}

func (in *inbound) read() error {
	body, room, z := make([]byte, maxFrame), make([]byte, maxPiece), &inflater{}
	r := wire.Reader{R: wire.IdleReader{Conn: in.conn, Timeout: relaySilence}, Max: maxFrame, Take: func(n int) []byte { return body[:n] }}
	for {
		typ, body, err := r.Next()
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
			err = wire.BadFrame("unexpected type %d", typ)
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

// speak sends reports. Without news every other one goes out, as a sign of life.
func (in *inbound) speak() error {
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for spoke, ready := time.Now(), time.Now(); ; {
		select {
		case <-in.ctx.Done():
			return context.Cause(in.ctx)
		case <-in.hurry:
		case now := <-tick.C:
			if err := in.g.o.Ready(); err == nil {
				ready = now
			} else if now.Sub(ready) > unreadyFor {
				return err
			}
			if in.g.crowds(in.ring) {
				return errors.New("the node's disk fills, and the cache of relayed blocks makes way")
			}
			in.reviewLimits()
		}
		if body := in.news(); len(body) > 0 || time.Since(spoke) > reportEvery*3/2 {
			in.write(frame{frameReport, body})
			spoke = time.Now()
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
		x.news.shared = x.accepted && limited[x.host]
	}
}

func (in *inbound) news() (body []byte) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unreported = 0
	for id, x := range in.exits {
		if x.accepted && (x.told == nil || *x.told != x.news) {
			body = x.news.append(body, id)
			x.news.freed = 0
			x.told = new(x.news)
		}
	}
	return body
}

func (in *inbound) locked(fn func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	fn()
}

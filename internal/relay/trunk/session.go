package trunk

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/meter"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// session is one connection at the relay: one goroutine writes, one reads. Its lanes end with it.
type session struct {
	t       *Trunk
	conn    connection
	ctx     context.Context
	cancel  context.CancelCauseFunc
	workers sync.WaitGroup

	lanes   map[uint64]*Lane // until the gateway says that it has let go of them
	hosts   map[string]*host
	opened  uint64  // lanes so far
	control []frame // go before all pieces
	queue   queue
	work    signal       // control or queue has grown
	held    int          // of the window
	freed   signal       // held has fallen
	flow    meter.Window // bytes that the link has taken
	paid    time.Time    // when the relay's limit allows the next piece
}

// host is what the lanes of one host have in common.
type host struct {
	turn
	clock int64 // virtual time among its lanes
	held  int
	loan  loan
}

func newSession(ctx context.Context, t *Trunk, c connection) *session {
	s := &session{t: t, conn: c, flow: meter.Window{Every: time.Second}, lanes: map[uint64]*Lane{}, hosts: map[string]*host{}}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	if c, ok := c.Conn.Conn.(interface{ LimitUnsent(int) }); ok {
		c.LimitUnsent(usualPiece / 2)
	}
	return s
}

// run returns why the connection ended.
func (s *session) run() error {
	for _, work := range []func() error{s.read, s.write} {
		s.workers.Go(func() {
			// The cause is text only: a lane must not take it for a verdict on its deltas.
			s.cancel(&redoubt.Error{Op: "deliver writes through node", Object: s.conn.addr, Err: fmt.Errorf("%s: %w", work().Error(), redoubt.ErrUnavailable)})
		})
	}
	<-s.ctx.Done()
	s.conn.Close()
	return context.Cause(s.ctx)
}

// open asks the gateway for a lane. The caller holds the lock.
func (s *session) open(r Route) *Lane {
	if s.hosts[r.Host] == nil {
		s.hosts[r.Host] = &host{}
	}
	if r.Terms == nil {
		r.Terms = func() Terms { return Terms{} }
	}
	s.opened++
	l := &Lane{s: s, id: s.opened, route: r, host: s.hosts[r.Host], accepted: make(chan struct{}), bucket: throttle.NewBucket()}
	l.ctx, l.cancel = context.WithCancelCause(s.ctx)
	s.lanes[l.id] = l
	s.queueControl(laneFrame(frameOpen, l.id, r.Warrant))
	return l
}

// queueControl queues a frame that no limit holds back. The caller holds the lock.
func (s *session) queueControl(f frame) {
	s.control = append(s.control, f)
	s.work.raise()
}

func (s *session) write() error {
	packer, deflater := packer{index: &s.t.index}, newDeflater()
	for {
		f, p, err := s.next(&deflater.gauge)
		if err != nil {
			return err
		}
		shared := 0
		if p != nil {
			var packed []byte
			packed, shared = packer.pack(p)
			if f, err = deflater.frame(p.lane.id, packed); err != nil {
				return err
			}
		}
		s.account(p, shared, wire.HeaderLen+len(f.body))
		began := time.Now()
		if err := s.conn.Send(f.typ, f.body); err != nil {
			return err
		}
		deflater.gauge.stalled += time.Since(began)
	}
}

// next waits for the control frame or the piece whose turn it is.
func (s *session) next(g *gauge) (f frame, p *piece, err error) {
	for idle := time.Now().Add(heartbeatInterval); time.Now().Before(idle); {
		now, wait, limited := time.Now(), time.Until(idle), false
		var work <-chan struct{}
		s.t.locked(func() {
			if len(s.control) > 0 {
				f, s.control = s.control[0], s.control[1:]
			} else if p = s.queue.pop(now.Before(s.paid)); p == nil {
				if work, limited = s.work.next(), len(s.queue.pieces) > 0; limited {
					wait = s.paid.Sub(now)
				}
			}
		})
		if work == nil {
			return f, p, nil
		}
		select {
		case <-work:
		case <-time.After(wait):
		case <-s.ctx.Done():
			return f, nil, context.Cause(s.ctx)
		}
		if limited {
			g.stalled += time.Since(now)
		}
	}
	return frame{typ: frameAlive}, nil, nil
}

// account counts a frame of n bytes, and lets go of its piece if it has one.
func (s *session) account(p *piece, shared, n int) {
	if c, ok := s.conn.Conn.Conn.(interface{ WireSize(int) int }); ok {
		n = c.WireSize(n)
	}
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	s.flow.Add(time.Now(), s.t.status.Sent)
	s.t.status.Sent += int64(n)
	if p == nil {
		return
	}
	s.t.status.Raw += int64(len(p.data))
	s.t.status.Shared += int64(shared)
	p.lane.sent += int64(n)
	s.queue.charge(p.lane, int64(n+len(p.data)/32)) // what shrinks to nothing still takes time
	if !p.lane.urgent {
		s.bill(p.lane, int64(n))
	}
	p.release()
}

func (s *session) read() error {
	s.conn.Max = maxFrame
	s.conn.SetIdleTimeout(s.t.o.Silence, nil)
	for {
		typ, body, err := s.conn.Receive()
		if err != nil {
			return err
		}
		f := &wire.Fields{Rest: body}
		switch typ {
		case frameReport:
			for len(f.Rest) > 0 {
				if id, r := readReport(f); f.Err() == nil {
					s.reported(id, r)
				}
			}
		case frameEnd:
			id := f.Uvarint()
			s.ended(id, f.Rest)
		case frameGrant:
			s.granted(f)
		default:
			return wire.Unexpected(typ)
		}
		if err := f.Err(); err != nil {
			return err
		}
	}
}

// reported takes news of a lane; the first says that it is accepted.
func (s *session) reported(id uint64, r report) {
	var l *Lane
	s.t.locked(func() {
		if l = s.lanes[id]; l != nil {
			l.committed = r.committed
			l.free(r.freed)
			s.borrow(l.route.Host, r.shared)
		}
	})
	if l == nil {
		return
	}
	if l.route.OnAck != nil && l.Err() == nil {
		l.route.OnAck(r.committed, r.whole)
	}
	select {
	case <-l.accepted:
	default:
		close(l.accepted)
	}
}

func (s *session) ended(id uint64, why []byte) {
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	if l := s.lanes[id]; l != nil {
		l.cancel(wire.DecodeError("deliver the writes of group", string(l.route.Group), why))
		s.queue.drop(l)
		l.free(l.held)
		delete(s.lanes, id)
	}
}

package ship

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Delivery brings the sealed deltas of one run from a node to the group's owner. Its methods
// may be called concurrently.
type Delivery struct {
	conn      *wire.Conn
	ctx       context.Context
	end       context.CancelCauseFunc
	committed atomic.Uint64
}

// Deliver shows a warrant to the node at addr, and follows it to the group's owner. The
// Delivery ends with ctx. onAck is called, by one goroutine, when more is committed or fully redundant.
//
// Two refusals are final: redoubt.ErrExists, a higher run has taken this one's place, and
// redoubt.ErrFenced, its history is over. Every other error may pass.
func Deliver(ctx context.Context, dial func(context.Context, string) (net.Conn, error), addr string, warrant []byte, onAck func(committed, whole redoubt.LSN)) (*Delivery, error) {
	for range maxRedirects {
		dctx, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := dial(dctx, addr)
		cancel()
		if err != nil {
			return nil, err
		}
		w, err := ask(ctx, conn, Hello{Warrant: warrant})
		if err == nil && w.Accepted {
			v := &Delivery{conn: newSenderConn(conn, defaultPeerTimeout)}
			v.committed.Store(uint64(w.resume(w.Epoch)))
			v.ctx, v.end = context.WithCancelCause(ctx)
			context.AfterFunc(v.ctx, func() { conn.Close() })
			go func() { v.end(v.interrupted(v.readReplies(onAck))) }()
			go v.conn.Heartbeat(v.ctx, defaultHeartbeat, frameHeartbeat, encodeNumbers(0, 0, 0))
			return v, nil
		}
		conn.Close()
		if err != nil {
			return nil, err
		}
		if w.Redirect == "" {
			break
		}
		addr = w.Redirect
	}
	return nil, &redoubt.Error{Op: "deliver relayed writes to", Object: addr, Err: fmt.Errorf("no node accepts writes for the group: %w", redoubt.ErrUnavailable)}
}

// Committed returns the last LSN that is safe at the secondary.
func (v *Delivery) Committed() redoubt.LSN { return redoubt.LSN(v.committed.Load()) }

// Send sends the next delta, which may overlap what is committed. It waits while the owner
// pushes back, and keeps nothing of d.
func (v *Delivery) Send(d *Delta, seal []byte) error {
	v.conn.Lock()
	defer v.conn.Unlock()
	err := v.conn.SendLocked(frameSeal, seal)
	if err == nil {
		err = v.conn.SendLocked(frameDelta, d.Encoded())
	}
	if err == nil {
		return nil
	}
	select { // the owner may have said why
	case <-v.Done():
	case <-time.After(defaultHeartbeat):
		v.end(v.interrupted(err))
	}
	return v.Err()
}

// Done is closed when the Delivery is over.
func (v *Delivery) Done() <-chan struct{} { return v.ctx.Done() }

// Err says why it is over. That is never final: Deliver tells.
func (v *Delivery) Err() error { return context.Cause(v.ctx) }

// Close hangs up. What was sent may still become committed.
func (v *Delivery) Close() error {
	v.end(redoubt.ErrClosed)
	return nil
}

// interrupted does not wrap err: a stream is also fenced when it only has another owner.
func (v *Delivery) interrupted(err error) error {
	return &redoubt.Error{Op: "deliver relayed writes to", Object: v.conn.RemoteAddr().String(), Err: fmt.Errorf("%v: %w", err, redoubt.ErrUnavailable), Hint: redoubt.Hint(err)}
}

func (v *Delivery) readReplies(onAck func(committed, whole redoubt.LSN)) error {
	var whole redoubt.LSN
	for {
		typ, b, err := v.conn.Receive()
		switch {
		case err != nil:
			return err
		case typ != frameAck && typ != frameWhole:
			continue
		}
		n, err := decodeNumbers(b, 2)
		if err != nil {
			return err
		}
		if typ == frameWhole {
			whole = redoubt.LSN(n[1])
		}
		v.committed.Store(max(v.committed.Load(), n[1]))
		onAck(v.Committed(), whole)
	}
}

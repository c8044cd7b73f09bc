package rpc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/stack"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// serverConn is one connection at the answering side.
type serverConn struct {
	s    *Server
	peer pki.Identity
	conn *wire.Conn
	ctx  context.Context

	mu      sync.Mutex
	room    *sync.Cond
	calls   int
	bytes   int
	cancels map[uint64]context.CancelFunc
}

func (sc *serverConn) frame(typ uint8, body []byte) error {
	switch typ {
	case framePing:
		_, err := sc.conn.SendContext(sc.ctx, framePong, idFrame(0))
		return err
	case frameCancel:
		id, _, err := splitID(body)
		if err != nil {
			return err
		}
		sc.mu.Lock()
		if cancel := sc.cancels[id]; cancel != nil {
			cancel()
		}
		sc.mu.Unlock()
		return nil
	case frameRequest:
		req, err := parseRequest(body)
		if err != nil {
			return err
		}
		return sc.start(req)
	}
	return wire.Unexpected(typ)
}

// start runs the call in a goroutine, after there is room for it.
func (sc *serverConn) start(req request) error {
	ctx, cancel := sc.callContext(req.timeout)
	sc.mu.Lock()
	for sc.ctx.Err() == nil && !sc.hasRoom(len(req.body)) {
		sc.room.Wait()
	}
	if _, dup := sc.cancels[req.id]; dup || sc.ctx.Err() != nil {
		sc.mu.Unlock()
		cancel()
		return &redoubt.Error{Op: "start the request", Object: req.method, Err: fmt.Errorf("request ID %d is already in use, or the connection was closed: %w", req.id, redoubt.ErrInvalid)}
	}
	sc.calls++
	sc.bytes += len(req.body)
	sc.cancels[req.id] = cancel
	sc.mu.Unlock()
	sc.s.wg.Go(func() {
		stack.Grow()
		sc.run(ctx, req)
		cancel()
	})
	return nil
}

// hasRoom reports whether a call with a body of that size may start. The caller holds sc.mu.
func (sc *serverConn) hasRoom(size int) bool {
	return sc.calls == 0 || sc.calls < maxCalls && sc.bytes+size <= maxCallBytes
}

// callContext returns the context of one call; 0 is no time limit.
func (sc *serverConn) callContext(timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(sc.ctx)
	}
	return context.WithTimeout(sc.ctx, timeout)
}

func (sc *serverConn) run(ctx context.Context, req request) {
	size := len(req.body)
	out, err := sc.call(ctx, req)
	defer out.Free()
	if err == nil && len(out.Data) > MaxBody {
		err = &redoubt.Error{Op: "respond to", Object: req.method, Err: fmt.Errorf("the response is too large (%d bytes): %w", len(out.Data), redoubt.ErrInvalid)}
	}
	// The id is free again before the answer tells the caller so.
	sc.mu.Lock()
	delete(sc.cancels, req.id)
	sc.calls--
	sc.bytes -= size
	sc.room.Signal()
	sc.mu.Unlock()
	if err != nil {
		_, err = sc.conn.SendContext(sc.ctx, frameError, idFrame(req.id), wire.EncodeError(err))
	} else {
		_, err = sc.conn.SendContext(sc.ctx, frameAnswer, idFrame(req.id), out.Data)
	}
	if err != nil {
		sc.s.log.Debug("cannot send an RPC response", "method", req.method, "peer", sc.peer.String(), "err", err)
	}
}

func (sc *serverConn) call(ctx context.Context, req request) (slab.Part, error) {
	h := sc.s.handler(req.method)
	if h.h == nil {
		return slab.Part{}, &redoubt.Error{Op: "call", Object: req.method, Err: redoubt.ErrNotFound, Hint: "the peer does not support this request; check whether it runs a different version of Redoubt"}
	}
	if h.borrowed {
		defer slab.Put(req.frame)
	}
	return h.h(ctx, sc.peer, req.body)
}

package ship

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Probe says Hello without opening a stream and returns the answer, of which
// Troubles may be set also with an error. It leaves conn to the caller, who closes it.
func Probe(ctx context.Context, conn net.Conn, h Hello) (Welcome, error) {
	h.Probe = true
	return ask(ctx, conn, h)
}

// Introduce says Hello as one who wants to ship, which the receiver judges more
// closely than a question. It names no disks, and so it never makes a group. A stream
// that it opens ends with conn, which the caller closes.
func Introduce(ctx context.Context, conn net.Conn, h Hello) (Welcome, error) {
	h.Probe, h.Disks, h.Joining = false, nil, nil
	return ask(ctx, conn, h)
}

func ask(ctx context.Context, conn net.Conn, h Hello) (Welcome, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	return exchange(conn, h)
}

// exchange sends Hello and reads Welcome. Its Troubles are set also with an error.
func exchange(conn net.Conn, h Hello) (Welcome, error) {
	addr := conn.RemoteAddr().String()
	h.Troubles, h.Origin = true, originOf(conn)
	var troubles []Trouble
	body, err := encodeJSON(h)
	if err != nil {
		return Welcome{}, &redoubt.Error{Op: "open a replication connection to", Object: addr, Err: err}
	}
	_ = conn.SetDeadline(time.Now().Add(helloTimeout))
	fail := func(err error) (Welcome, error) {
		return Welcome{Troubles: troubles}, &redoubt.Error{Op: "open a replication connection to", Object: addr, Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, err)}
	}
	c := newConn(conn, 0)
	if err := c.GreetWith(frameHello, json.RawMessage(body)); err != nil {
		return fail(err)
	}
	typ, b, err := c.Next()
	if err == nil && typ == frameTroubles {
		if troubles, err = decodeTroubles(b); err == nil {
			typ, b, err = c.Next()
		}
	}
	if err != nil {
		return fail(err)
	}
	switch typ {
	case frameWelcome:
		w, err := wire.DecodeJSON[Welcome](b)
		_ = conn.SetDeadline(time.Time{})
		w.Troubles = troubles
		return w, err
	case frameError:
		return Welcome{Troubles: troubles}, wire.DecodeError("open a replication connection to", addr, b)
	}
	return fail(wire.BadFrame("received message type %d instead of the handshake response", typ))
}

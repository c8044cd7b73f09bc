package trunk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// headStart is how long one node is tried alone before the next is tried too.
const headStart = time.Second

// connection is one that a gateway has welcomed.
type connection struct {
	*wire.Conn
	addr string
	ring ringState
}

// connect returns the first node that welcomes the relay. The last gateway is asked first: it
// has the ring.
func (t *Trunk) connect(ctx context.Context) (won connection, err error) {
	addrs := t.o.Targets()
	if i := slices.Index(addrs, t.Status().Gateway); i > 0 {
		addrs = slices.Concat(addrs[i:], addrs[:i])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		connection
		err error
	}
	attempts := make(chan attempt)
	err = fmt.Errorf("the relay knows no address of a node: %w", redoubt.ErrUnavailable)
	for pending := 0; ; {
		if len(addrs) > 0 {
			go func(addr string) {
				c, err := t.greet(ctx, addr)
				attempts <- attempt{c, err}
			}(addrs[0])
			addrs, pending = addrs[1:], pending+1
		}
		if pending == 0 {
			return won, err
		}
		select {
		case <-time.After(headStart):
		case a := <-attempts:
			switch pending--; {
			case a.err == nil && err == nil:
				a.Close()
			case a.err == nil:
				won, err, addrs = a.connection, nil, nil
				cancel()
			case errors.Is(err, redoubt.ErrUnavailable): // a refusal says more
				err = a.err
			}
		}
	}
}

func (t *Trunk) greet(ctx context.Context, addr string) (c connection, err error) {
	conn, err := t.o.Dial(ctx, addr)
	if err != nil {
		return c, err
	}
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	c = connection{Conn: newConn(conn, 0), addr: addr}
	if err = c.GreetWith(frameHello, t.index.ringState); err == nil {
		c.ring, err = readRing(c.Conn, frameWelcome)
	}
	if !stop() {
		err = fmt.Errorf("the node did not complete the handshake in time: %w", redoubt.ErrUnavailable)
	}
	if err != nil {
		conn.Close()
		return c, &redoubt.Error{Op: "connect to", Object: addr, Err: err}
	}
	return c, nil
}

// readRing reads the peer's hello or welcome.
func readRing(conn *wire.Conn, want uint8) (r ringState, err error) {
	switch typ, body, err := conn.Receive(); {
	case err != nil:
		return r, err
	case typ != want || json.Unmarshal(body, &r) != nil || r.Slots > maxSlots:
		return r, wire.BadFrame("invalid handshake message of type %d", typ)
	}
	return r, nil
}

package trunk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// headStart is how long one node is tried alone before the next is tried too.
const headStart = time.Second

// connection is one that a gateway has welcomed.
type connection struct {
	net.Conn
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
	err = fmt.Errorf("no node is named: %w", redoubt.ErrUnavailable)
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
	c = connection{Conn: conn, addr: addr}
	if err = errors.Join(wire.WritePreface(conn, tag()), writeRing(conn, frameHello, t.index.ringState)); err == nil {
		c.ring, err = readRing(conn, frameWelcome)
	}
	if !stop() {
		err = fmt.Errorf("no welcome: %w", redoubt.ErrUnavailable)
	}
	if err != nil {
		conn.Close()
		return c, &redoubt.Error{Op: "connect to", Object: addr, Err: err}
	}
	return c, nil
}

func writeRing(conn net.Conn, typ uint8, r ringState) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return wire.WriteFrame(conn, typ, body)
}

// readRing reads the peer's preface, and its hello or welcome.
func readRing(conn net.Conn, want uint8) (r ringState, err error) {
	if err := wire.ReadPreface(conn, tag()); err != nil {
		return r, err
	}
	switch typ, body, err := (&wire.Reader{R: conn, Max: maxPiece}).Next(); {
	case err != nil:
		return r, err
	case typ == frameError:
		return r, wire.DecodeError("open trunk", "", body)
	case typ != want || json.Unmarshal(body, &r) != nil || r.Slots > maxSlots:
		return r, wire.BadFrame("a greeting of type %d", typ)
	}
	return r, nil
}

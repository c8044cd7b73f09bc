package netmux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Way leads to a port: it returns the connection below TLS. ctx bounds connecting only.
type Way func(ctx context.Context, hostPort string) (net.Conn, error)

// Direct is the Way of plain TCP.
func Direct(ctx context.Context, hostPort string) (net.Conn, error) {
	return (&net.Dialer{KeepAliveConfig: keepAlive()}).DialContext(ctx, "tcp", hostPort)
}

// Ways are those to one peer, the preferred one first; none stands for Direct. A way counts
// only when the peer has proved itself at its end.
type Ways []Way

// Dial is the function Dial by the first way that works.
func (w Ways) Dial(ctx context.Context, addr, proto string, cred *pki.Credentials, wantRoles ...pki.Role) (net.Conn, error) {
	return Race(ctx, w.orDirect(), func(ctx context.Context, way Way) (net.Conn, error) {
		return way.Dial(ctx, addr, proto, cred, wantRoles...)
	})
}

// DialTLS returns a *tls.Conn after its handshake, for a protocol without a greeting.
func (w Ways) DialTLS(ctx context.Context, hostPort string, cfg *tls.Config) (net.Conn, error) {
	return Race(ctx, w.orDirect(), func(ctx context.Context, way Way) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
		defer cancel()
		raw, err := way(ctx, hostPort)
		if err != nil {
			return nil, err
		}
		c := tls.Client(raw, cfg)
		if err := c.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, err
		}
		return c, nil
	})
}

func (w Ways) orDirect() Ways {
	if len(w) == 0 {
		return Ways{Direct}
	}
	return w
}

// headStart is how long an attempt runs before the next one begins beside it.
const headStart = time.Second

// Race returns the first connection that one of the choices gives. They are tried in order, each
// when the one before has failed or had its head start. open must end with its context. The
// error tells of all, and wraps a refusal rather than that nobody answers.
func Race[T any](ctx context.Context, choices []T, open func(context.Context, T) (net.Conn, error)) (won net.Conn, why error) {
	switch len(choices) {
	case 0:
		return nil, fmt.Errorf("there is no address to connect to: %w", redoubt.ErrUnavailable)
	case 1:
		return open(ctx, choices[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	for running := 0; running+len(choices) > 0; {
		if len(choices) > 0 {
			go func(choice T) {
				c, err := open(ctx, choice)
				results <- result{c, err}
			}(choices[0])
			running, choices = running+1, choices[1:]
		}
		select {
		case <-time.After(headStart):
		case r := <-results:
			switch running--; {
			case r.err != nil:
				why = both(why, r.err)
			case won != nil:
				r.conn.Close()
			default:
				won, choices = r.conn, nil
				cancel()
			}
		}
	}
	if won != nil {
		return won, nil
	}
	return nil, why
}

func both(first, second error) error {
	if first == nil {
		return second
	}
	if errors.Is(second, redoubt.ErrDenied) {
		first, second = second, first
	}
	return fmt.Errorf("%w; another attempt to connect also failed: %s", first, second.Error())
}

// Adopt treats c as if it had come to the port.
func (m *Mux) Adopt(c net.Conn) {
	if t, ok := m.track(c); ok {
		go m.handshake(t)
	}
}

// Via returns the name of the relay through which the connection was dialled, if there is one.
func (c *Conn) Via() string {
	if t, ok := c.below.Conn.(interface{ Via() string }); ok {
		return t.Via()
	}
	return ""
}

// ExpectReader has the connection fail when the peer does not take what is written for ten seconds.
func (c *Conn) ExpectReader() { setUserTimeout(c.below.raw, userTimeout) }

// Cut is Close without a farewell, which would wait for a peer that does not read.
func (c *Conn) Cut() error {
	err := c.below.Close()
	_ = c.Close()
	return err
}

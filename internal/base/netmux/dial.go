package netmux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// dialTimeout bounds connecting, handshake and greeting together; a shorter
// deadline of the context wins.
const dialTimeout = 5 * time.Second

// silentHint is for a peer whose kernel takes the connection, and then nothing comes.
const silentHint = "the server accepts the connection but does not respond; check whether its redoubtd hangs, and whether large packets get through (ping -M do -s 1472 HOST; if not, lower the MTU)"

// Dial connects to a node's port for a redoubt-* protocol and returns after the
// node has accepted us. The node must have one of wantRoles (any, if empty), and
// if addr has a name before its host (At), that name.
// The result is a *Conn. Errors are redoubt.ErrUnavailable when the node cannot
// be reached and redoubt.ErrDenied when certificates or roles do not fit.
func Dial(ctx context.Context, addr, proto string, cred *pki.Credentials, wantRoles ...pki.Role) (net.Conn, error) {
	return Way(Direct).Dial(ctx, addr, proto, cred, wantRoles...)
}

// Dial is the function Dial by this way.
func (way Way) Dial(ctx context.Context, addr, proto string, cred *pki.Credentials, wantRoles ...pki.Role) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	name, host := Split(addr)
	fail := func(err error) error {
		if _, ok := errors.AsType[*redoubt.Error](err); ok {
			return &redoubt.Error{Op: "connect to", Object: addr, Err: err}
		}
		return &redoubt.Error{Op: "connect to", Object: addr, Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, err)}
	}
	raw, err := way(ctx, host)
	if err != nil {
		return nil, fail(err)
	}
	// late is fail once the peer's kernel has answered.
	late := func(err error) error {
		switch why := ctx.Err(); {
		case why == nil || !errors.Is(err, why) && !errors.Is(err, os.ErrDeadlineExceeded):
			return fail(err)
		case errors.Is(why, context.Canceled):
			return fail(why)
		default:
			return &redoubt.Error{Op: "connect to", Object: addr, Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, redoubt.NewRemoteError("the peer did not respond in time", why)), Hint: silentHint}
		}
	}
	tune(raw, userTimeout)
	// The greeting is read without a context; this carries the deadline and a cancel over to it.
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	below := newBatch(raw, raw)
	cfg := cred.ClientTLS(proto, wantRoles...)
	cfg.NextProtos = offer(proto, cred.Cluster())
	tc := tls.Client(below, cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		cred.Refused(err)
		raw.Close()
		return nil, late(pki.Explain(err))
	}
	contact := pki.Contact{Remote: raw.RemoteAddr(), Close: func() { raw.Close() },
		Redial: func(ctx context.Context) (net.Conn, error) { return way(ctx, host) }}
	contact.Peer, err = pki.PeerIdentity(tc.ConnectionState())
	if err == nil {
		err = meant(name, contact.Peer)
	}
	if err == nil {
		contact.Release, err = readGreeting(tc, addr)
	}
	if err == nil && !stop() {
		err = ctx.Err()
	}
	var unscreen func()
	if err == nil {
		contact.Key = pki.KeyOf(tc.ConnectionState().PeerCertificates[0])
		unscreen, err = cred.Screen(ctx, contact)
	}
	if err != nil {
		raw.Close()
		return nil, late(err)
	}
	tune(raw, patience(proto))
	c := &Conn{Conn: tc, peer: contact.Peer, proto: proto, below: below}
	unguard := cred.Guard(tc.ConnectionState(), func(error) { raw.Close() }) // whoever uses it connects anew, and hears why not
	c.release = func() { unguard(); unscreen() }
	return c, nil
}

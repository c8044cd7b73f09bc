package tunnel

import (
	"bufio"
	"context"
	"io"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// What clients without a certificate can cost the link and the nodes.
const (
	maxApplicants  = 32       // at once; others wait
	maxApplication = 32 << 10 // bytes behind the hello
)

// passOn splices one who asks for a certificate to the first node that replies to its hello.
func (r *Relay) passOn(ctx context.Context, c net.Conn, hello []byte) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case r.applicants <- struct{}{}:
		defer func() { <-r.applicants }()
	case <-ctx.Done():
		return
	}
	node, err := netmux.Race(ctx, r.inTurn(r.ports()), func(ctx context.Context, addr string) (net.Conn, error) {
		return r.greet(ctx, addr, hello)
	})
	if err != nil {
		r.causes.Warn(r.log, time.Now(), "applicant", "cannot forward a certificate request to any node", "peer", c.RemoteAddr().String(), "err", err)
		return
	}
	splice(ctx, readFrom{c, io.LimitReader(c, maxApplication)}, node)
}

// greet returns a connection on which the reply to hello has begun.
func (r *Relay) greet(ctx context.Context, addr string, hello []byte) (net.Conn, error) {
	c, err := r.direct(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	reply := bufio.NewReader(c)
	if _, err = c.Write(hello); err == nil {
		_, err = reply.Peek(1)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return readFrom{c, reply}, nil
}

// readFrom is a connection that is read through r.
type readFrom struct {
	net.Conn
	r io.Reader
}

// Read implements net.Conn.
func (c readFrom) Read(p []byte) (int, error) { return c.r.Read(p) }

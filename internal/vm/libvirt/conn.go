// Package libvirt speaks to the libvirt daemon of this host, and through it to QEMU and to
// the guest agent. Domains are called by their names.
package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"

	"github.com/redoubt-dr/redoubt"
)

// callLimit bounds a call whose context has no deadline.
const callLimit = 2 * time.Minute

// Conn is the way to a libvirt daemon. Each call has a connection of its own, so a daemon
// that was restarted is found again, a call that hangs holds up no other, and there is nothing
// to close. It is safe for concurrent use.
//
// Errors wrap redoubt.ErrUnavailable if libvirt did not answer (the call may have taken effect),
// redoubt.ErrNotFound for a domain or network that it does not have, and redoubt.ErrState for
// what the domain's state does not allow.
type Conn struct {
	sockets []string
	user    atomic.Pointer[knownUser]
}

// New returns the way to the daemon at a unix socket; "" is libvirtd or virtqemud at their
// usual places. It does not connect.
func New(socket string) *Conn {
	if socket == "" {
		return &Conn{sockets: []string{"/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"}}
	}
	return &Conn{sockets: []string{socket}}
}

// Present reports whether the socket exists. It does not wake the daemon.
func (c *Conn) Present() bool {
	for _, socket := range c.sockets {
		if _, err := os.Stat(socket); err == nil {
			return true
		}
	}
	return false
}

// call runs f on a new connection, which breaks when ctx ends.
func (c *Conn) call(ctx context.Context, op, object string, f func(*golibvirt.Libvirt) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callLimit)
		defer cancel()
	}
	unanswered := func(err error) error {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("libvirt is not responding: %w: %w", err, redoubt.ErrUnavailable),
			Hint: "start libvirtd or virtqemud, and check that libvirt.socket names its socket and that root can use it"}
	}
	conn, err := c.dial(ctx)
	if err != nil {
		return unanswered(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	l := golibvirt.NewWithDialer(dialers.NewAlreadyConnected(conn))
	if err := l.Connect(); err != nil {
		return unanswered(err)
	}
	defer l.Disconnect()

	var broken *net.OpError
	switch err = f(l); {
	case err == nil:
		return nil
	case errors.Is(err, golibvirt.ErrInterrupted), errors.Is(err, syscall.EINVAL), errors.As(err, &broken):
		return unanswered(err)
	case hasCode(err, golibvirt.ErrNoDomain), hasCode(err, golibvirt.ErrNoNetwork):
		err = redoubt.NewRemoteError(err.Error(), err, redoubt.ErrNotFound)
	case hasCode(err, golibvirt.ErrOperationInvalid):
		err = redoubt.NewRemoteError(err.Error(), err, redoubt.ErrState)
	}
	return &redoubt.Error{Op: op, Object: object, Err: err}
}

// onDomain is call for one domain.
func (c *Conn) onDomain(ctx context.Context, op, name string, f func(*golibvirt.Libvirt, golibvirt.Domain) error) error {
	return c.call(ctx, op, name, func(l *golibvirt.Libvirt) error {
		d, err := l.DomainLookupByName(name)
		if err != nil {
			return err
		}
		return f(l, d)
	})
}

// fromDomain is onDomain for a function that returns a value.
func fromDomain[T any](ctx context.Context, c *Conn, op, name string, f func(*golibvirt.Libvirt, golibvirt.Domain) (T, error)) (out T, err error) {
	err = c.onDomain(ctx, op, name, func(l *golibvirt.Libvirt, d golibvirt.Domain) (err error) {
		out, err = f(l, d)
		return err
	})
	return out, err
}

func (c *Conn) dial(ctx context.Context) (_ net.Conn, first error) {
	for _, socket := range c.sockets {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

func hasCode(err error, code golibvirt.ErrorNumber) bool {
	e, ok := errors.AsType[golibvirt.Error](err)
	return ok && e.Code == uint32(code)
}

// classify makes err wrap kind if its message contains text. It is for errors of QEMU and of the
// guest agent, all of which libvirt passes on with the same code.
func classify(err error, text string, kind error) error {
	if err != nil && strings.Contains(err.Error(), text) {
		return redoubt.NewRemoteError(err.Error(), err, kind)
	}
	return err
}

package netmux

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// In TLS 1.3 a client's handshake ends before the server has looked at its
// certificate. So the acceptor of a redoubt-* protocol sends one frame first:
// welcome with its release, or the reason why not. Dial returns only after it.
const (
	greetOK      uint8 = 1
	greetRefused uint8 = 2
	maxGreeting        = 16 << 10
)

func sendGreeting(c net.Conn, refusal error) error {
	if refusal != nil {
		return wire.WriteFrame(c, greetRefused, wire.EncodeError(refusal))
	}
	return wire.WriteFrame(c, greetOK, []byte(version.Current().String()))
}

// readGreeting returns the acceptor's release, which is unknown up to 0.6.0.
func readGreeting(c net.Conn, addr string) (release version.Release, _ error) {
	r := wire.Reader{R: c, Max: maxGreeting}
	typ, body, err := r.Next()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return release, &redoubt.Error{Op: "connect to", Object: addr, Err: fmt.Errorf("the peer closed the connection without sending anything: %w", redoubt.ErrUnavailable)}
	case err != nil:
		return release, pki.Explain(err)
	case typ == greetOK:
		return version.Parse(string(body)), nil
	case typ == greetRefused:
		return release, wire.DecodeError("connect to", addr, body)
	}
	return release, &redoubt.Error{Op: "connect to", Object: addr, Err: fmt.Errorf("the peer's first message has the unknown type %d: %w", typ, redoubt.ErrCorrupt)}
}

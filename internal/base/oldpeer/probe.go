package oldpeer

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// lastSilent is the last release that does not state its version.
var lastSilent = version.Release{0, 6, 0}

const (
	procedureOfAll        = "/redoubt.admin.v1.AdminService/GetStatus"
	procedureOfLastSilent = "/redoubt.admin.v1.AdminService/ShareDisk"
)

// A verdict is what is known of a peer that does not state its version.
type verdict int

const (
	notProbed verdict = iota
	noRoute           // no address is known, as while a node that has just started reads its catalog
	inconclusive
	isLastSilent
	beforeLastSilent
)

// A Route opens a connection to a daemon's port, below TLS.
type Route func(context.Context) (net.Conn, error)

// probe examines the holder of key, if one of the routes leads to it.
func probe(ctx context.Context, cred *pki.Credentials, key pki.Fingerprint, routes []Route) verdict {
	if len(routes) == 0 {
		return noRoute
	}
	c, err := netmux.Race(ctx, routes, func(ctx context.Context, route Route) (net.Conn, error) {
		raw, err := route(ctx)
		if err != nil {
			return nil, err
		}
		c := tls.Client(raw, cred.ClientTLS("http/1.1"))
		err = c.HandshakeContext(ctx)
		if err == nil && pki.KeyOf(c.ConnectionState().PeerCertificates[0]) != key {
			err = errors.New("the address belongs to a different daemon")
		}
		if err != nil {
			raw.Close()
			return nil, err
		}
		return c, nil
	})
	if err != nil {
		return inconclusive
	}
	defer c.Close()
	return examine(ctx, c)
}

// examine sends the method OPTIONS, which an admin API answers with 405 for a procedure that it has, and
// with 404 otherwise. That calls nothing, so it needs no rights and leaves no audit event.
func examine(ctx context.Context, c net.Conn) verdict {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	answers := bufio.NewReader(io.LimitReader(c, 16<<10))
	status := func(procedure string) int {
		if _, err := io.WriteString(c, "OPTIONS "+procedure+" HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			return 0
		}
		answer, err := http.ReadResponse(answers, nil)
		if err != nil {
			return 0
		}
		defer answer.Body.Close()
		return answer.StatusCode
	}
	if status(procedureOfAll) != http.StatusMethodNotAllowed {
		return inconclusive
	}
	switch status(procedureOfLastSilent) {
	case http.StatusMethodNotAllowed:
		return isLastSilent
	case http.StatusNotFound:
		return beforeLastSilent
	}
	return inconclusive
}

// tooOld reports whether the daemon at a unix socket of the admin API is too old to be replaced by this
// program while it runs. reported is the version in its status, which a packager may have chosen freely
// and which the first releases lack. So up to 0.6.0, the probe decides.
func tooOld(ctx context.Context, socket, reported string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return false
	}
	defer c.Close()
	if examine(ctx, c) == beforeLastSilent {
		return true
	}
	release := version.Parse(reported)
	return !release.Before(lastSilent) && release.Before(version.OldestPeer())
}

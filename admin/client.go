package admin

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Client calls one node. Its errors are those of the node (see FromConnect).
// It may be used concurrently.
type Client struct {
	adminv1connect.AdminServiceClient
	target string
	socket string // path of the unix socket; empty for https
	base   string // of the URLs of calls
	via    string // nodes that have forwarded what this client calls for; empty: none
	asker  string // who asked the first of them
	tr     *http.Transport
}

// Dial returns a client of the node at target, "unix:/PATH" or
// "https://HOST:PORT"; "HOST:PORT" is short for the latter. With "NAME@" before
// HOST the node there must have that name. cred is needed
// for https only: our certificate, and the authority that the node's must be of. No
// connection is made before the first call. Close it after use.
func Dial(target string, cred *pki.Credentials) (*Client, error) {
	c := &Client{target: target}
	o := []connect.ClientOption{connect.WithInterceptors(outgoing{c}), connect.WithReadMaxBytes(maxMessage)}
	c.tr = &http.Transport{TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: time.Minute}
	network := "tcp"
	switch {
	case strings.HasPrefix(target, "unix:") && len(target) > len("unix:"):
		network, c.socket = "unix", strings.TrimPrefix(strings.TrimPrefix(target, "unix:"), "//")
		c.base = "http://localhost"
		o = append(o, connect.WithAcceptCompression("gzip", nil, nil)) // it costs more than the copy that it saves
	default:
		name, host, err := hostPort(target)
		if err != nil {
			return nil, err
		}
		if cred == nil {
			return nil, &redoubt.Error{Op: "connect to", Object: target, Err: fmt.Errorf("no client certificate: %w", redoubt.ErrDenied),
				Hint: "use --identity DIR or REDOUBT_IDENTITY to name the directory that holds node.crt, node.key and ca.crt"}
		}
		c.tr.TLSClientConfig = cred.ClientTLS("", pki.RoleSource, pki.RoleTarget, pki.RoleRelay)
		if name != "" {
			c.expect(target, func(is pki.Identity) bool { return is.Name == name }, name)
		}
		c.tr.ForceAttemptHTTP2 = true
		c.base = "https://" + host
	}
	c.UseDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, addr)
	})
	c.AdminServiceClient = adminv1connect.NewAdminServiceClient(&http.Client{Transport: refusalTransport{c.tr}}, c.base, o...)
	return c, nil
}

// DialPeer is Dial for a node that must prove to be peer: an address may lead to another
// host by now, whose certificate is as good.
func DialPeer(target string, peer pki.Identity, cred *pki.Credentials) (*Client, error) {
	c, err := Dial(target, cred)
	if err == nil && c.tr.TLSClientConfig != nil {
		c.expect(target, func(is pki.Identity) bool { return is == peer }, peer.String())
	}
	return c, err
}

// DialSite returns a client of the first node that one of the ways leads to. They choose their own addresses.
func DialSite(ways netmux.Ways, cred *pki.Credentials) (*Client, error) {
	if len(ways) == 0 {
		return nil, fmt.Errorf("no address of the secondary site is known: %w", redoubt.ErrUnavailable)
	}
	c, err := Dial("https://site.invalid:443", cred)
	if err == nil {
		c.target, c.tr.TLSClientConfig = "the secondary site", cred.ClientTLS("", pki.RoleTarget)
		c.UseWays(ways)
	}
	return c, err
}

// expect refuses a node of another name before anything is asked.
func (c *Client) expect(target string, meant func(pki.Identity) bool, who string) {
	cfg := c.tr.TLSClientConfig
	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if err := verify(s); err != nil {
			return err
		}
		is, err := pki.PeerIdentity(s)
		if err == nil && !meant(is) {
			err = &redoubt.Error{Op: "connect to", Object: target, Err: fmt.Errorf("the server at this address is %s, not %s: %w", is, who, redoubt.ErrDenied),
				Hint: "check the advertise setting on both machines, and which address the host name resolves to"}
		}
		return err
	}
}

// NeedsIdentity reports whether Dial needs credentials for target. It refuses
// an address that Dial would refuse.
func NeedsIdentity(target string) (bool, error) {
	if strings.HasPrefix(target, "unix:") && len(target) > len("unix:") {
		return false, nil
	}
	_, _, err := hostPort(target)
	return err == nil, err
}

// Target returns what Dial was given.
func (c *Client) Target() string { return c.target }

// Close gives up idle connections.
func (c *Client) Close() { c.tr.CloseIdleConnections() }

// hostPort returns where the target is, and the name that the node there must have, if it has one.
func hostPort(target string) (name, host string, err error) {
	bad := func(err error) (string, string, error) {
		return "", "", &redoubt.Error{Op: "parse the server address", Object: target, Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err),
			Hint: "use an address such as unix:/run/redoubt/admin.sock or https://HOST:PORT"}
	}
	name, host = netmux.Split(target)
	if strings.Contains(target, "://") {
		u, err := url.Parse(target)
		if err != nil {
			return bad(err)
		}
		if u.Scheme != "https" || (u.Path != "" && u.Path != "/") {
			return bad(fmt.Errorf("the address is neither unix:PATH nor https://HOST:PORT"))
		}
		name, host = u.User.Username(), u.Host
	}
	if _, port, err := net.SplitHostPort(host); err != nil {
		return bad(err)
	} else if port == "" {
		return bad(fmt.Errorf("the address has no port"))
	}
	return name, host, nil
}

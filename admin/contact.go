package admin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"path"
	"strings"
	"syscall"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// noContact explains a failure that no node reported: the operator needs to
// know whether the daemon is down, the path is wrong, or the certificate is.
func noContact(target, procedure string, ce *connect.Error) error {
	out := &redoubt.Error{Op: "ask " + target + " for", Object: path.Base(procedure)}
	is := redoubt.ErrUnavailable
	if c, ok := conditionOfCode(ce.Code()); ok {
		is = c.Err
	}
	var said *redoubt.Error
	unix := strings.HasPrefix(target, "unix:")
	switch {
	case errors.Is(ce, fs.ErrPermission):
		is = redoubt.ErrDenied
		out.Hint = "only the daemon's user may use the admin socket: run the command as root or as that user"
	case errors.Is(ce, fs.ErrNotExist) && unix:
		return &redoubt.Error{Op: "connect", Err: redoubt.NewRemoteError("redoubtd is not running on this host (no socket at "+strings.TrimPrefix(target, "unix:")+")", is),
			Hint: `set it up with "redoubt site init" or "redoubt join TOKEN", or run "systemctl start redoubtd"; if run_dir is not the default, use --socket`}
	case errors.Is(ce, syscall.ECONNREFUSED):
		out.Hint = "nothing is listening at this address: is redoubtd running?"
	case errors.Is(ce, syscall.ECONNRESET), errors.Is(ce, syscall.EPIPE), errors.Is(ce, io.ErrUnexpectedEOF):
		is = redoubt.ErrUnavailable // connect reports some of these as cancelled or invalid.
		out.Hint = "the server closed the connection and may be restarting: check with redoubt status whether the request took effect, then try again"
	case errors.As(pki.Explain(ce), &said):
		return &redoubt.Error{Op: out.Op, Object: out.Object, Err: said.Err, Hint: said.Hint}
	case errors.Is(ce, http.ErrSchemeMismatch):
		out.Hint = "the server at this address uses plain HTTP, so it is not redoubtd: check the address and port"
	case ce.Code() == connect.CodeDeadlineExceeded:
		out.Hint = "the server may still be carrying out the request: check with redoubt status, or wait longer with --timeout"
	case is == redoubt.ErrUnavailable:
		out.Hint = "check the address and the network, or wait longer with --timeout"
	}
	out.Err = redoubt.NewRemoteError(ce.Message(), is)
	return out
}

// FirewallHint says what to do if the master targets cannot connect to a host that runs and
// advertises addr.
func FirewallHint(host, addr string) string {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		port = "PORT"
	}
	return fmt.Sprintf("open TCP port %[2]s in the firewall of %[1]s and in any firewall between the sites (firewalld: firewall-cmd --permanent --add-port=%[2]s/tcp && firewall-cmd --reload), "+
		"and check the advertise setting in that host's redoubtd.yaml", host, port)
}

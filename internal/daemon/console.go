package daemon

import (
	"net"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
)

// serveConsole serves the console if the configuration has one. A console that cannot be
// served does not cost the site a node: the log says why, and so does an invitation.
func serveConsole(n *node, svc *service.Service, rpc *admin.Server) (stop func() error) {
	if n.cfg.Console != nil {
		srv, err := openConsole(n, rpc.Client())
		svc.UseConsole(srv, err)
		if err == nil {
			n.log.Info("serving the web console", "url", n.cfg.Console.URL)
			return srv.Close
		}
		n.log.Error("cannot start the web console", "err", err)
	}
	return func() error { return nil }
}

func openConsole(n *node, rpc *admin.Client) (*console.Server, error) {
	c := n.cfg.Console
	srv, err := console.New(console.Options{Console: *c, Admin: rpc, File: filepath.Join(n.cfg.DataDir, "console.sessions"), Trust: n.cred.Trust, Logger: n.log})
	if err != nil {
		return nil, err
	}
	certificate := n.cred.Certificate
	if c.Certificate != "" {
		if certificate, err = console.FollowCertificate(c.Certificate, c.Key); err != nil {
			return nil, err
		}
	}
	l, err := n.sockets.Listen("tcp:"+c.Listen, func() (net.Listener, error) { return netmux.Bind(c.Listen) })
	if err != nil {
		return nil, err
	}
	go n.report("console", func() error {
		if c.TLS() {
			return srv.ServeTLS(l, certificate)
		}
		return srv.Serve(l)
	})
	return srv, nil
}

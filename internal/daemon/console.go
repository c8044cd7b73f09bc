package daemon

import (
	"errors"
	"net"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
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
	srv, err := console.New(console.Options{Console: *c, Admin: rpc, File: filepath.Join(n.cfg.DataDir, "console.sessions"), Trust: n.cred.Trust, Logger: n.log,
		Audit: func(a console.Access) { n.events.Record(accessEvent(a)) }})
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

// accessEvent describes a sign-in or a sign-out. Anyone can cause a failed sign-in, so visitors who
// are not known share one person's limit of denied calls.
func accessEvent(a console.Access) events.Event {
	e := events.Event{Kind: events.KindAction, Action: "SignIn", Person: "anonymous", Object: events.Site, New: "from=" + a.From, Outcome: events.OK}
	if a.SignOut {
		e.Action = "SignOut"
	}
	if a.Person.Name != "" {
		e.Person, e.Object = a.Person.String(), "person/"+a.Person.Name
	}
	if a.By != "" {
		e.New += " by=" + a.By
	}
	switch {
	case errors.Is(a.Err, redoubt.ErrDenied):
		e.Outcome, e.Text = events.Denied, redoubt.Clip(a.Err.Error(), 300)
	case a.Err != nil:
		e.Outcome, e.Text = events.Denied, "the error is not recorded, because it could quote the identity provider's response"
	}
	return e
}

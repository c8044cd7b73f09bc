// Package console serves the web console: its pages, which are built from console/web, the
// sign-in, and the admin RPC for those who have signed in. It decides who a person is; what a
// person may do is decided by the admin service. See docs/guides/console.md.
package console

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/net/netutil"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// maxConns is how many connections are served at once; more wait unaccepted.
const maxConns = 1024

// Options configure New.
type Options struct {
	config.Console // URL is required

	Admin  *admin.Client    // called with the person as the context's admin.Peer
	File   string           // keeps sessions over a restart; empty: none does
	Trust  func() pki.Trust // says who is revoked; nil: no one
	Now    func() time.Time // nil: time.Now
	Audit  func(Access)     // is told of sign-ins and sign-outs, and must not block; may be nil
	Logger *slog.Logger

	// Demo returns the routes of the guided demo, by their pattern for http.ServeMux. They require a
	// session, and can pass a call on to rpc. Only "redoubt demo --console" sets it; the daemon does
	// not contain their code.
	Demo func(rpc http.Handler) map[string]http.Handler
}

// Server is one console. Its methods may be called concurrently.
type Server struct {
	o      Options
	origin *url.URL
	passes *passes
	http   *http.Server

	failures complaint.Account
}

// New returns a console that serves nothing yet.
func New(o Options) (*Server, error) {
	origin, err := config.ParseOrigin(o.URL)
	if err != nil {
		return nil, &redoubt.Error{Op: "serve the console at", Object: o.URL, Err: err}
	}
	o.Session = cmp.Or(o.Session, config.DefaultSession)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Trust == nil {
		o.Trust = func() pki.Trust { return pki.Trust{} }
	}
	if o.Audit == nil {
		o.Audit = func(Access) {}
	}
	s := &Server{o: o, origin: origin, passes: openPasses(o)}

	mux := http.NewServeMux()
	mux.Handle("GET /", pages())
	mux.HandleFunc("GET /session", s.showSession)
	mux.HandleFunc("POST /session", s.acceptInvitation)
	mux.HandleFunc("DELETE /session", s.signOut)
	if o.OIDC != nil {
		mux.HandleFunc("GET "+oidcPath, s.beginOIDC)
		mux.HandleFunc("GET "+callbackPath, s.finishOIDC)
	}
	mux.Handle("GET /download/", s.signedIn(downloads(o.Admin)))
	mux.Handle("POST "+adminv1connect.AdminServiceCreateTokenProcedure, s.signedIn(hostTokens(o.Admin)))
	rpc := noCredentials(o.Admin.Proxy())
	mux.Handle("POST /"+adminv1connect.AdminServiceName+"/", s.signedIn(rpc))
	if o.Demo != nil {
		for pattern, handler := range o.Demo(rpc) {
			mux.Handle(pattern, s.signedIn(handler))
		}
	}

	s.http = &http.Server{Handler: s.sameOrigin(mux), ReadTimeout: 30 * time.Second, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug)}
	return s, nil
}

// Serve serves plain HTTP on l, which it owns, until Close, and returns nil then.
func (s *Server) Serve(l net.Listener) error {
	return served(s.http.Serve(netutil.LimitListener(l, maxConns)))
}

func served(err error) error {
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Close closes the listener and all connections.
func (s *Server) Close() error { return s.http.Close() }

// noCredentials refuses the calls by which a session would outlive its end. Tokens are left to
// hostTokens, and refused here in case a request for one takes this route.
func noCredentials(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if call, _ := calls.AtPath(r.URL.Path); call.IssuesCredential {
			admin.Refuse(w, r, denied("authorise", "the console cannot create tokens or sign-in links", "use redoubt token create, or redoubt console invite"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

func denied(op, why, hint string) error {
	return &redoubt.Error{Op: op, Err: fmt.Errorf("%s: %w", why, redoubt.ErrDenied), Hint: hint}
}

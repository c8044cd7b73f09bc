package metrics

import (
	"errors"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"
)

// MaxConns is how many connections are served at once; more wait unaccepted.
// Where metrics are served over TCP every user of the host reaches them.
const MaxConns = 64

// The times after which a connection that does not go on is closed. The write
// timeout bounds the longest profile.
const (
	headTimeout  = 10 * time.Second
	idleTimeout  = time.Minute
	writeTimeout = 2 * time.Minute
)

// Server serves Handler to a bounded number of connections.
type Server struct{ http *http.Server }

// NewServer returns a server that serves nothing yet.
func NewServer(s Status) *Server {
	return &Server{&http.Server{Handler: Handler(s), ReadTimeout: headTimeout, IdleTimeout: idleTimeout, WriteTimeout: writeTimeout}}
}

// Serve serves l, which it owns, until Close, and returns nil then.
func (s *Server) Serve(l net.Listener) error {
	if err := s.http.Serve(netutil.LimitListener(l, MaxConns)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Close closes the listener and all connections.
func (s *Server) Close() error { return s.http.Close() }

// Handler serves /metrics, /healthz and /debug/pprof. Connections are
// unauthenticated. Profiles show the inside of the process and cost its time, so they are
// for connections from this host alone, wherever it is served.
func Handler(s Status) http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), newCollector(s))
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("/debug/pprof/", localOnly(pprof.Index))
	mux.HandleFunc("/debug/pprof/profile", localOnly(pprof.Profile))
	mux.HandleFunc("/debug/pprof/trace", localOnly(pprof.Trace))
	return mux
}

// localOnly refuses what did not come over a unix socket or a loopback address.
func localOnly(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		at, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if !local(at) {
			http.Error(w, "profiles are only served over a unix socket or a loopback address: request them on the machine itself", http.StatusForbidden)
			return
		}
		h(w, r)
	}
}

func local(at net.Addr) bool {
	switch a := at.(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		return a.IP.IsLoopback()
	}
	return false
}

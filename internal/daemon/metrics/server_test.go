package metrics

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"golang.org/x/net/netutil"
)

// Clients of the port take a bounded number of descriptors, for a bounded time.
func TestConnectionsAreBounded(t *testing.T) {
	under, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := netutil.LimitListener(under, 2)
	accepted := make(chan net.Conn)
	go func() {
		defer close(accepted)
		for {
			c, err := l.Accept()
			if err != nil {
				if !errors.Is(err, net.ErrClosed) {
					t.Error(err)
				}
				return
			}
			accepted <- c
		}
	}()
	for range 3 {
		c, err := net.Dial("tcp", under.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	first, second := <-accepted, <-accepted
	select {
	case <-accepted:
		t.Fatal("a third one was accepted")
	case <-time.After(50 * time.Millisecond):
	}
	first.Close()
	first.Close() // gives back one place
	third := <-accepted
	l.Close()
	for c := range accepted {
		t.Errorf("accepted after Close: %v", c)
	}
	second.Close()
	third.Close()
	if s := NewServer(nil).http; s.ReadTimeout == 0 || s.IdleTimeout == 0 || s.WriteTimeout == 0 {
		t.Error("a connection may stay for ever")
	}
}

// Profiles are for this host alone, also where the metrics are for all.
func TestProfilesAreLocal(t *testing.T) {
	h := Handler(nil)
	tcp := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 9100} }
	for _, c := range []struct {
		at   net.Addr
		path string
		want int
	}{
		{&net.UnixAddr{Net: "unix", Name: "/run/redoubt/metrics.sock"}, "/debug/pprof/", http.StatusOK},
		{tcp("127.0.0.1"), "/debug/pprof/", http.StatusOK},
		{tcp("::1"), "/debug/pprof/", http.StatusOK},
		{tcp("10.0.0.5"), "/debug/pprof/", http.StatusForbidden},
		{tcp("10.0.0.5"), "/debug/pprof/heap", http.StatusForbidden},
		{tcp("10.0.0.5"), "/debug/pprof/profile?seconds=1", http.StatusForbidden},
		{tcp("10.0.0.5"), "/debug/pprof/trace?seconds=1", http.StatusForbidden},
		{tcp("10.0.0.5"), "/healthz", http.StatusOK},
		{nil, "/debug/pprof/", http.StatusForbidden},
	} {
		r := httptest.NewRequest(http.MethodGet, c.path, nil)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, c.at)))
		if w.Code != c.want {
			t.Errorf("%s at %v: %d, want %d", c.path, c.at, w.Code, c.want)
		}
	}
}

package s3test

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// A Fault is what the proxy does to one request.
type Fault int

const (
	None          Fault = iota // forward the request and its response
	SlowDown                   // answer 503 SlowDown without forwarding
	InternalError              // answer 500 InternalError without forwarding
	Denied                     // answer 403 AccessDenied without forwarding
	Reset                      // reset the connection without forwarding
	Truncate                   // forward, and close the connection after half of the response's body
	LoseResponse               // forward, and reset the connection after the server has acted
	Corrupt                    // forward, and flip one bit in the middle of the response's body
	Hang                       // neither forward nor answer until the client gives up
	Unsupported                // answer 501 NotImplemented without forwarding
)

// Transient lists the faults that a client must overcome by retrying at once.
func Transient() []Fault { return []Fault{SlowDown, InternalError, Reset, Truncate, LoseResponse} }

// Every returns a rule for Inject that gives every nth request the next of the faults.
func Every(n int, faults ...Fault) func(*http.Request) Fault {
	var count atomic.Int64
	return func(*http.Request) Fault {
		if i := int(count.Add(1)); i%n == 0 {
			return faults[(i/n-1)%len(faults)]
		}
		return None
	}
}

// Traffic counts what has passed a proxy.
type Traffic struct {
	Requests, Faults     int64
	Uploaded, Downloaded int64 // bytes of the bodies of forwarded requests, and of their responses
}

// A Proxy forwards requests to a Server. Its methods may be called concurrently.
type Proxy struct {
	URL string
	CA  []byte // the PEM certificate that clients of a TLS proxy must trust

	upstream  string
	transport http.Transport
	closed    chan struct{}

	mu       sync.Mutex
	rule     func(*http.Request) Fault
	pageSize int
	traffic  Traffic
}

// Proxy starts a proxy that stops when the test ends. It injects no faults until Inject is called.
func (s *Server) Proxy(t testing.TB) *Proxy { return s.proxy(t, httptest.NewServer) }

// TLSProxy is like Proxy, but serves HTTPS.
func (s *Server) TLSProxy(t testing.TB) *Proxy { return s.proxy(t, httptest.NewTLSServer) }

func (s *Server) proxy(t testing.TB, start func(http.Handler) *httptest.Server) *Proxy {
	p := &Proxy{upstream: strings.TrimPrefix(s.URL, "http://"), closed: make(chan struct{})}
	p.transport.DisableCompression, p.transport.MaxIdleConnsPerHost = true, 32
	server := start(http.HandlerFunc(p.serve))
	p.URL = server.URL
	if c := server.Certificate(); c != nil {
		p.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
	}
	t.Cleanup(func() {
		close(p.closed)
		server.Close()
		p.transport.CloseIdleConnections()
	})
	return p
}

// Inject sets the rule that chooses each request's fault; nil stands for no faults. The rule is
// called concurrently, after the request's body has arrived. It may block, or kill the client.
func (p *Proxy) Inject(rule func(*http.Request) Fault) { p.locked(func() { p.rule = rule }) }

// LimitPages makes the server return at most n entries on each page of a listing; 0 ends that.
// The proxy signs those requests again, so they succeed even with wrong credentials.
func (p *Proxy) LimitPages(n int) { p.locked(func() { p.pageSize = n }) }

// Traffic returns the totals since the proxy started.
func (p *Proxy) Traffic() (t Traffic) {
	p.locked(func() { t = p.traffic })
	return t
}

func (p *Proxy) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client has gone
	}
	var rule func(*http.Request) Fault
	p.locked(func() { rule = p.rule; p.traffic.Requests++ })
	fault := None
	if rule != nil {
		fault = rule(r)
	}
	if fault != None {
		p.locked(func() { p.traffic.Faults++ })
	}
	switch fault {
	case SlowDown:
		refuse(w, http.StatusServiceUnavailable, "SlowDown")
	case InternalError:
		refuse(w, http.StatusInternalServerError, "InternalError")
	case Denied:
		refuse(w, http.StatusForbidden, "AccessDenied")
	case Unsupported:
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case Reset:
		reset(w)
	case Hang:
		select {
		case <-r.Context().Done():
		case <-p.closed:
		}
		reset(w)
	default:
		p.forward(w, r, body, fault)
	}
}

func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, body []byte, fault Fault) {
	// The Host header stays as it is, because the client has signed it.
	out := r.Clone(r.Context())
	out.RequestURI, out.URL.Scheme, out.URL.Host, out.Body = "", "http", p.upstream, http.NoBody
	if len(body) > 0 {
		out.Body = io.NopCloser(bytes.NewReader(body))
	}
	var pageSize int
	p.locked(func() { pageSize = p.pageSize })
	if query := out.URL.Query(); pageSize > 0 && (query.Has("versions") || query.Has("list-type")) {
		query.Set("max-keys", strconv.Itoa(pageSize))
		out.URL.RawQuery = query.Encode()
		out = signer.SignV4(*out, AccessKey, SecretKey, "", Region)
	}
	resp, err := p.transport.RoundTrip(out)
	if err != nil {
		reset(w)
		return
	}
	answer, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close() // everything has been read
	p.locked(func() { p.traffic.Uploaded += int64(len(body)); p.traffic.Downloaded += int64(len(answer)) })
	if err != nil || fault == LoseResponse || fault == Truncate && len(answer) == 0 {
		reset(w)
		return
	}
	maps.Copy(w.Header(), resp.Header)
	if len(answer) > 0 {
		w.Header().Set("Content-Length", strconv.Itoa(len(answer)))
		switch fault {
		case Truncate:
			answer = answer[:len(answer)/2] // net/http then closes the connection
		case Corrupt:
			answer[len(answer)/2] ^= 1
		}
	}
	w.WriteHeader(resp.StatusCode)
	_, _ = w.Write(answer) // the client may have gone
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>injected %s</Message></Error>", code, code)
}

// reset ends the connection without a response, and with a TCP reset unless it uses TLS.
func reset(w http.ResponseWriter) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // otherwise the client sees an ordinary end
	}
	_ = conn.Close()
}

package admin

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// refusalTimeout bounds the second connection of refusalTransport.
const refusalTimeout = 2 * time.Second

// refusalTransport reports a refused certificate as such. In TLS 1.3 the client's handshake ends
// before the server has checked the certificate, so the server's alert races with the request, and
// the caller may see only a broken pipe. When a request fails on a new connection, refusalTransport
// connects once more and only reads.
type refusalTransport struct{ tr *http.Transport }

// RoundTrip implements http.RoundTripper.
func (t refusalTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var handshakeDone atomic.Bool
	trace := &httptrace.ClientTrace{TLSHandshakeDone: func(_ tls.ConnectionState, err error) { handshakeDone.Store(err == nil) }}
	resp, err := t.tr.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if unexplained := err != nil && r.Context().Err() == nil && !isRefusal(err); unexplained && handshakeDone.Load() {
		if alert := t.readAlert(r.Context(), r.URL.Host); isRefusal(alert) {
			return nil, alert
		}
	}
	return resp, err
}

func isRefusal(err error) bool { return errors.Is(pki.Explain(err), redoubt.ErrDenied) }

// readAlert returns the error of the first read from a new connection. A server that accepts the
// certificate sends its HTTP/2 settings at once.
func (t refusalTransport) readAlert(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	c, err := t.dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_, err = c.Read(make([]byte, 1))
	return err
}

func (t refusalTransport) dial(ctx context.Context, addr string) (net.Conn, error) {
	if t.tr.DialTLSContext != nil { // see UseWays
		return t.tr.DialTLSContext(ctx, "tcp", addr)
	}
	raw, err := t.tr.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return tls.Client(raw, t.tr.TLSClientConfig), nil
}

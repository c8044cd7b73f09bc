package admin

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// Proxy returns a handler that makes calls of the Connect protocol, streams included, as calls
// of c. It authenticates no caller. Of the headers only those of the protocol pass, and what the caller accepts.
func (c *Client) Proxy() http.Handler {
	proxy := &httputil.ReverseProxy{
		Transport: c.tr,
		ErrorLog:  log.New(io.Discard, "", 0), // a stream that breaks is seen by its caller
		Rewrite: func(r *httputil.ProxyRequest) {
			if base, err := url.Parse(c.base); err == nil {
				r.SetURL(base)
			}
			r.Out.Header = http.Header{}
			for _, name := range []string{"Content-Type", "Accept-Encoding", "Connect-Protocol-Version", "Connect-Timeout-Ms", acceptHeader} {
				r.Out.Header[name] = r.In.Header[name]
			}
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			Refuse(w, r, noContact(c.target, r.URL.Path, connect.NewError(connect.CodeUnavailable, err)))
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := calls.AtPath(r.URL.Path); !ok {
			http.NotFound(w, r)
			return
		}
		// Read first: HTTP/1 closes the body when the answer begins, which would cut a stream.
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMessage))
		if err != nil {
			Refuse(w, r, fmt.Errorf("%w: %w", redoubt.ErrInvalid, err))
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, r)
	})
}

// Refuse answers a call with err, as a node would.
func Refuse(w http.ResponseWriter, r *http.Request, err error) {
	_ = connect.NewErrorWriter().Write(w, r, ToConnect(r.URL.Path, err)) // the caller may be gone
}

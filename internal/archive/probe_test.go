package archive

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

func testProbe(r *rig) {
	probe := func(change func(*Config)) error {
		c := r.config()
		change(&c)
		return r.connect(c).Probe(r.Context())
	}
	must(r, r.a.bucket.Probe(r.Context()))
	secure := r.server.TLSProxy(r)
	must(r, probe(func(c *Config) { c.URL, c.CA = secure.URL+"/"+r.name, secure.CA }))
	r.fails(probe(func(c *Config) { c.URL = secure.URL + "/" + r.name }), redoubt.ErrDenied, "--ca")
	r.fails(probe(func(c *Config) { c.Credentials.SecretKey += "x" }), redoubt.ErrDenied, "check the access key")
	r.fails(probe(func(c *Config) { c.URL = r.proxy.URL + "/absent" }), redoubt.ErrNotFound, "bucket's name")
	r.server.MakeBucket(r, "plain", false)
	plain := func(c *Config) { c.URL = r.proxy.URL + "/plain" }
	r.fails(probe(plain), redoubt.ErrState, lockHint)
	must(r, r.server.Client.EnableVersioning(r.Context(), "plain"))
	r.fails(probe(plain), redoubt.ErrState, lockHint)
	for permission, denied := range map[string]func(*http.Request) bool{
		"s3:DeleteObjectVersion": func(q *http.Request) bool { return q.Method == http.MethodDelete },
		"s3:PutObjectRetention":  func(q *http.Request) bool { return q.Method == http.MethodPut && q.URL.Query().Has("retention") },
		"s3:ListBucketVersions":  func(q *http.Request) bool { return q.URL.Query().Has("versions") },
	} {
		r.proxy.Inject(func(q *http.Request) s3test.Fault {
			if denied(q) {
				return s3test.Denied
			}
			return s3test.None
		})
		r.fails(r.a.bucket.Probe(r.Context()), redoubt.ErrDenied, permission)
	}
}

// testProbeOfLaxServers puts handlers in front of the server that imitate the flaws of other servers.
func testProbeOfLaxServers(r *rig) {
	upstream, err := url.Parse(r.server.URL)
	must(r, err)
	type handler func(w http.ResponseWriter, q *http.Request) (handled bool)
	losesObjectAfter := func(trigger func(*http.Request) bool) handler {
		gone := make(chan struct{}, 16)
		return func(w http.ResponseWriter, q *http.Request) bool {
			if trigger(q) {
				gone <- struct{}{}
			} else if len(gone) > 0 {
				w.WriteHeader(http.StatusNotFound)
				return true
			}
			return false
		}
	}
	for want, lax := range map[string]handler{
		"deleted a locked version": losesObjectAfter(func(q *http.Request) bool { return q.Method == http.MethodDelete }),
		"deleted a locked version for an administrator": losesObjectAfter(func(q *http.Request) bool {
			return q.Method == http.MethodDelete && q.Header.Get("X-Amz-Bypass-Governance-Retention") != ""
		}),
		"did not extend a lock": func(_ http.ResponseWriter, q *http.Request) bool {
			return q.Method == http.MethodPut && q.URL.Query().Has("retention")
		},
		"clocks of this computer and the server differ": func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Date", time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat))
			return false
		},
		`lifecycle rule "cheap"`: func(w http.ResponseWriter, q *http.Request) bool {
			if q.URL.Query().Has("lifecycle") {
				_, _ = io.WriteString(w, `<LifecycleConfiguration><Rule><ID>cheap</ID><Status>Enabled</Status><Filter></Filter>
					<Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>`) // the client may have gone
			}
			return q.URL.Query().Has("lifecycle")
		},
	} {
		forward := httputil.NewSingleHostReverseProxy(upstream)
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if !lax(w, q) {
				forward.ServeHTTP(w, q)
			}
		}))
		c := r.config()
		c.URL = front.URL + "/" + r.name
		r.fails(r.connect(c).Probe(r.Context()), redoubt.ErrState, want)
		front.Close()
	}
}

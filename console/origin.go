package console

import (
	"net/http"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

const contentSecurityPolicy = "default-src 'self'; img-src 'self' data: blob:; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// sameOrigin refuses requests for another host, which is what DNS rebinding makes, and
// requests of other sites' pages.
func (s *Server) sameOrigin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		switch {
		case !s.isOrigin(s.origin.Scheme + "://" + r.Host):
			http.Error(w, "This console is only available at "+s.origin.String()+". To use another address, set console.url.", http.StatusMisdirectedRequest)
		case s.crossSite(r) && !entrance(r):
			http.Error(w, "This request was refused because it came from another website. Open "+s.origin.String()+" directly.", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (s *Server) isOrigin(address string) bool {
	u, err := config.ParseOrigin(address)
	return err == nil && *u == *s.origin
}

// crossSite is stricter than http.CrossOriginProtection, which lets every GET pass: a download is one.
func (s *Server) crossSite(r *http.Request) bool {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	return origin != "" && !s.isOrigin(origin) || !slices.Contains([]string{"", "same-origin", "none"}, site)
}

// entrance reports whether links of other sites may lead to r.
func entrance(r *http.Request) bool {
	return r.Method == http.MethodGet && slices.Contains([]string{"/", oidcPath, callbackPath}, r.URL.Path)
}

package console

import (
	"net/http"
	"net/url"
)

// cookieKind is one of the console's cookies. None has a date: the browser's clock decides nothing.
type cookieKind string

const (
	sessionCookie cookieKind = "session"
	attemptCookie cookieKind = "attempt" // of a sign-in at the identity provider
	failureCookie cookieKind = "failure" // why that failed, until the page has asked
)

// cookieName holds the port, because the ports of a host share their cookies.
func (s *Server) cookieName(kind cookieKind) string {
	name := "redoubt-" + string(kind) + s.origin.Port()
	if s.origin.Scheme == "https" {
		return "__Host-" + name
	}
	return name
}

// cookie returns a cookie's value, empty if there is none.
func (s *Server) cookie(r *http.Request, kind cookieKind) string {
	c, err := r.Cookie(s.cookieName(kind))
	if err != nil {
		return ""
	}
	value, _ := url.QueryUnescape(c.Value)
	return value
}

// setCookie deletes the cookie if value is empty.
func (s *Server) setCookie(w http.ResponseWriter, kind cookieKind, value string) {
	c := &http.Cookie{Name: s.cookieName(kind), Value: url.QueryEscape(value), Path: "/",
		HttpOnly: true, Secure: s.origin.Scheme == "https", SameSite: http.SameSiteStrictMode}
	if kind == attemptCookie {
		c.SameSite, c.MaxAge = http.SameSiteLaxMode, 15*60 // it comes back from the provider's site
	}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

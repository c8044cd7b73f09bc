package console

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Access is a sign-in, an attempt to sign in, or a sign-out.
type Access struct {
	SignOut bool
	Person  Person // empty if the visitor is not known
	By      string // who vouches for the person: an operator, or the identity provider
	From    string // the browser's network address
	Err     error  // why the sign-in failed
}

// signIn begins a session in the browser of r, in place of the one that it has.
func (s *Server) signIn(w http.ResponseWriter, r *http.Request, who Person, by string) (pass, error) {
	session := pass{Person: who, By: by, Browser: s.browser(r)}
	session.Address, _, _ = net.SplitHostPort(r.RemoteAddr)
	secret, err := s.passes.issue(&session, time.Duration(s.o.Session))
	who = session.Person // Its name is folded now.
	s.o.Audit(Access{Person: who, By: by, From: r.RemoteAddr, Err: err})
	if err != nil {
		return pass{}, err
	}
	s.passes.take(s.cookie(r, sessionCookie))
	s.setCookie(w, sessionCookie, secret)
	s.o.Logger.Info("signed in to the console", "person", who.String(), "by", by, "from", r.RemoteAddr)
	return session, nil
}

func (s *Server) signOut(w http.ResponseWriter, r *http.Request) {
	if session, ok := s.session(r); ok && showsAnother(r, session.Person) {
		s.refuseStalePage(w, session.Person)
		return
	}
	if session, ok := s.passes.take(s.cookie(r, sessionCookie)); ok {
		s.o.Logger.Info("signed out of the console", "person", session.Person.String())
		s.o.Audit(Access{SignOut: true, Person: session.Person, From: r.RemoteAddr})
	}
	s.setCookie(w, sessionCookie, "")
	w.WriteHeader(http.StatusNoContent)
}

// Sessions returns the sessions and unused links, in no order and without their node.
func (s *Server) Sessions() (list []*adminv1.ConsoleSession) {
	for id, p := range s.passes.list() {
		list = append(list, &adminv1.ConsoleSession{Id: id, Name: p.Name, Role: string(p.Role), Link: p.Browser == "", By: p.By, Address: p.Address,
			Issued: timestamppb.New(p.Issued), Expires: timestamppb.New(p.Expires)})
	}
	return list
}

// A Selection chooses among sessions and links.
type Selection struct {
	Who pki.Identity // an empty role stands for all roles
	ID  string       // empty: all of that person
}

// Has reports whether the selection includes a session or link.
func (q Selection) Has(id string, p Person) bool {
	samePerson := p.Name == q.Who.Name && (q.Who.Role == "" || q.Who.Role == p.Role)
	return samePerson && (q.ID == "" || q.ID == id)
}

// SignOut ends sessions and unused links, and returns how many there were.
func (s *Server) SignOut(q Selection) int {
	return s.passes.end(func(id string, p pass) bool { return q.Has(id, p.Person) })
}

// MaySignIn reports whether a person may be a user of this console: they have a session or a link,
// or an identity provider decides the names.
func (s *Server) MaySignIn(who Person) bool { return s.o.OIDC != nil || s.passes.has(who) }

// browser is what a session is bound to. Of an IPv6 address the network counts: hosts change the rest.
func (s *Server) browser(r *http.Request) string {
	var network netip.Prefix
	if from, err := netip.ParseAddrPort(r.RemoteAddr); err == nil && !s.o.Roaming {
		network, _ = from.Addr().Prefix(min(64, from.Addr().BitLen()))
	}
	return digest(s.origin.String() + " " + network.String() + " " + r.UserAgent())
}

func (s *Server) session(r *http.Request) (pass, bool) {
	return s.passes.find(s.cookie(r, sessionCookie), s.browser(r))
}

// signedIn lets the requests of a session pass, with its person as their admin.Peer. A stream
// of the RPC ends with the session; an action or a download that has begun is finished.
func (s *Server) signedIn(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		session, ok := s.session(r)
		if !ok {
			s.unauthenticated(w, refusal{Message: "You are not signed in.", Hint: "Sign in at " + s.origin.String() + "."})
			return
		}
		if showsAnother(r, session.Person) {
			s.refuseStalePage(w, session.Person)
			return
		}
		ctx, cancel := context.WithCancel(admin.WithPeer(r.Context(), admin.Peer{Role: session.Role, Name: session.Name}))
		defer cancel()
		if isStream(r) {
			go s.endWithSession(ctx, cancel, s.cookie(r, sessionCookie), session.Browser)
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// showsAnother reports whether a request comes from a page that shows another person than who. All tabs
// of a browser share one cookie, so a sign-in in one of them changes the person behind the others. The
// page therefore names whom it shows, in a header or, for a link, in the address. A script need not.
func showsAnother(r *http.Request, who Person) bool {
	shown := r.URL.Query().Get("as")
	if header := r.Header.Get("Redoubt-Person"); header != "" {
		shown, _ = url.PathUnescape(header)
		return shown != who.String()
	}
	return shown != "" && shown != who.String()
}

func (s *Server) refuseStalePage(w http.ResponseWriter, now Person) {
	s.unauthenticated(w, refusal{Message: "Nothing was done, because " + now.Name + " has signed in in another tab of this browser.", Hint: "Reload the page."})
}

func isStream(r *http.Request) bool {
	kind := strings.ToLower(r.Header.Get("Content-Type"))
	return strings.HasPrefix(kind, "application/connect") || strings.HasPrefix(kind, "application/grpc")
}

func (s *Server) endWithSession(ctx context.Context, end func(), secret, browser string) {
	defer end()
	for valid := true; valid; _, valid = s.passes.find(secret, browser) {
		if uptime.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

func (s *Server) showSession(w http.ResponseWriter, r *http.Request) {
	session, ok := s.session(r)
	switch failure := s.cookie(r, failureCookie); {
	case ok:
		s.describe(w, session)
	case failure != "":
		s.setCookie(w, failureCookie, "")
		message, hint, _ := strings.Cut(failure, "\n")
		s.unauthenticated(w, refusal{Message: message, Hint: hint})
	case s.cookie(r, sessionCookie) != "":
		s.unauthenticated(w, refusal{Message: "Your session has ended, or your network address has changed since you signed in.", Hint: "Sign in again."})
	default:
		s.unauthenticated(w, refusal{})
	}
}

func (s *Server) describe(w http.ResponseWriter, session pass) {
	body := map[string]any{"name": session.Name, "role": session.Role, "expires": session.Expires}
	if onNode(s.o.Admin) {
		body["onNode"] = true
	}
	if s.o.Demo != nil {
		body["demo"] = true
	}
	reply(w, http.StatusOK, body)
}

// refusal is the answer without a session. A client of the RPC reads it as an error of Connect.
type refusal struct {
	Code    string `json:"code"`
	Message string `json:"message,omitempty"`
	Hint    string `json:"hint,omitempty"`
	OIDC    bool   `json:"oidc"`
}

func (s *Server) unauthenticated(w http.ResponseWriter, why refusal) {
	why.Code, why.OIDC = "unauthenticated", s.o.OIDC != nil
	reply(w, http.StatusUnauthorized, why)
}

func reply(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the browser may be gone
}

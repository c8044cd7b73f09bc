package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const (
	defaultInvitation = 15 * time.Minute
	maxInvitation     = 7 * 24 * time.Hour
	maxName           = 100 // bytes
)

// Person is who uses the console.
type Person struct {
	Name string   `json:"name"`
	Role pki.Role `json:"role"` // viewer, keeper or operator
}

// String returns "ROLE/NAME", as actions are recorded.
func (p Person) String() string { return string(p.Role) + "/" + p.Name }

func (p Person) check() error {
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }
	plainText := p.Name == strings.TrimSpace(p.Name) && !strings.ContainsFunc(p.Name, unprintable)
	switch {
	case p.Role != pki.RoleViewer && p.Role != pki.RoleKeeper && p.Role != pki.RoleOperator:
		return &redoubt.Error{Op: "check role", Object: string(p.Role), Err: redoubt.ErrInvalid, Hint: "the role must be viewer, keeper (a viewer who can also lock recovery points against deletion) or operator"}
	case p.Name == "" || len(p.Name) > maxName || !plainText:
		return &redoubt.Error{Op: "check name", Object: fmt.Sprintf("%.40q", p.Name), Err: redoubt.ErrInvalid,
			Hint: fmt.Sprintf("a name must have 1 to %d bytes of printable characters, and must not begin or end with a space", maxName)}
	}
	return nil
}

// Invite returns a link that signs who in once, within life: up to a week, 15 minutes if it is
// 0. by is who asks for it. The secret is in the link's fragment, which reaches no server's log.
func (s *Server) Invite(who Person, by string, life time.Duration) (link string, expires time.Time, err error) {
	if err := who.check(); err != nil {
		return "", expires, err
	}
	if life < 0 || life > maxInvitation {
		return "", expires, &redoubt.Error{Op: "create a sign-in link that is valid for", Object: life.String(), Err: redoubt.ErrInvalid, Hint: "a sign-in link can be valid for at most 7 days"}
	}
	p := pass{Person: who, By: by}
	secret, err := s.passes.issue(&p, cmp.Or(life, defaultInvitation))
	if err != nil {
		return "", expires, err
	}
	return s.origin.String() + "/#/signin/" + secret, p.Expires, nil
}

func (s *Server) acceptInvitation(w http.ResponseWriter, r *http.Request) {
	var q struct{ Token string }
	_ = json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&q) // no token is a wrong one
	invitation, ok := s.passes.take(q.Token)
	if !ok || invitation.Browser != "" {
		s.o.Audit(Access{From: r.RemoteAddr, Err: denied("sign in", "the link has already been used or has expired", "")})
		s.unauthenticated(w, refusal{Message: "This link has already been used or has expired.",
			Hint: "Ask for a new link (redoubt console invite), or press Enter in the terminal where redoubt console is running."})
		return
	}
	session, err := s.signIn(w, r, invitation.Person, invitation.By)
	if err != nil {
		s.unauthenticated(w, refusal{Message: err.Error(), Hint: redoubt.Hint(err)})
		return
	}
	s.describe(w, session)
}

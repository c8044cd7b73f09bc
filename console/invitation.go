package console

import (
	"cmp"
	"encoding/json"
	"net/http"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const (
	defaultInvitation = 15 * time.Minute
	maxInvitation     = 7 * 24 * time.Hour
)

// Person is who uses the console.
type Person struct {
	Name string   `json:"name"`
	Role pki.Role `json:"role"` // viewer, keeper or operator
}

// String returns "ROLE/NAME", as actions are recorded.
func (p Person) String() string { return string(p.Role) + "/" + p.Name }

func (p Person) check() error {
	if !p.Role.IsPerson() {
		return &redoubt.Error{Op: "check role", Object: string(p.Role), Err: redoubt.ErrInvalid, Hint: "the role must be viewer, keeper (a viewer who can also lock recovery points against deletion) or operator"}
	}
	return pki.CheckPersonName(p.Name)
}

// CheckInvitation returns the error that Invite would return for these arguments.
func CheckInvitation(who Person, life time.Duration) error {
	if life < 0 || life > maxInvitation {
		return &redoubt.Error{Op: "create a sign-in link that is valid for", Object: life.String(), Err: redoubt.ErrInvalid, Hint: "a sign-in link can be valid for at most 7 days"}
	}
	return who.check()
}

// Invite returns a link that signs who in once, within life: up to a week, 15 minutes if it is
// 0. by is who asks for it. The secret is in the link's fragment, which reaches no server's log.
func (s *Server) Invite(who Person, by string, life time.Duration) (link string, expires time.Time, err error) {
	if err := CheckInvitation(who, life); err != nil {
		return "", expires, err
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

package service

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

// signIns answers about who may use the console of this node.
type signIns struct {
	mu      sync.Mutex
	console *console.Server
	failure error
}

// UseConsole names the console that this node serves, or says why it could not.
func (s *signIns) UseConsole(c *console.Server, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.console, s.failure = c, failure
}

func (s *signIns) served() (*console.Server, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.failure != nil:
		return nil, &redoubt.Error{Op: "use the console", Err: fmt.Errorf("the console could not be started (%v): %w", s.failure, redoubt.ErrState),
			Hint: "fix the problem, then run systemctl reload redoubtd"}
	case s.console == nil:
		return nil, &redoubt.Error{Op: "use the console", Err: fmt.Errorf("the console is not enabled on this node: %w", redoubt.ErrState),
			Hint: "set console.listen in the node's redoubtd.yaml (see docs/guides/console.md), or run `redoubt console`, which needs no configuration"}
	}
	return s.console, nil
}

// InviteToConsole makes a sign-in link. Its maker can use it, so over the network it gives no right to
// act under another name. Root on a node, who could issue any certificate anyway, may invite anyone.
// No link waits for approval, because approvers whose sessions have ended could never give it.
func (s *Service) InviteToConsole(ctx context.Context, r *adminv1.InviteToConsoleRequest) (*adminv1.InviteToConsoleResponse, error) {
	c, err := s.served()
	if err != nil {
		return nil, err
	}
	who, life := console.Person{Name: pki.FoldName(r.GetName()), Role: pki.Role(r.GetRole())}, r.GetTtl().AsDuration()
	p, _ := admin.PeerFrom(ctx)
	if !p.Local && who.Role != pki.RoleViewer && who.String() != p.String() {
		return nil, &redoubt.Error{Op: "invite", Object: who.String(), Err: fmt.Errorf("over the network, operators may only invite viewers and themselves: %w", redoubt.ErrDenied),
			Hint: "run the command as root on the node"}
	}
	if err := console.CheckInvitation(who, life); err != nil {
		return nil, err
	}
	out := &adminv1.InviteToConsoleResponse{}
	if p.Local {
		if out.Warnings, err = s.readmitPerson(ctx, pki.Identity{Role: who.Role, Name: who.Name}); err != nil {
			return nil, err
		}
	}
	link, expires, err := c.Invite(who, caller(ctx), life)
	if err != nil {
		return nil, err
	}
	if p.Local && privileged(who.Role) {
		s.announceLink(ctx, who)
	}
	out.Url, out.Expires = link, stamp(expires)
	return out, nil
}

// trustWait is how long a node may take to load a revocation list that it has committed.
const trustWait = 10 * time.Second

// readmitPerson lifts the revocation of a name, if there is one. Only then does it need a quorum.
func (s *Service) readmitPerson(ctx context.Context, who pki.Identity) (warnings []string, _ error) {
	site := s.router.target
	stored, _ := enrol.StoredTrust(site.Node.Catalog()) // The console has a copy of its own.
	allowed := func(t pki.Trust) bool {
		except, revoked := t.Revoked[who.String()]
		return !revoked || except != ""
	}
	loaded := func() bool { return allowed(s.router.peers.cred.Trust()) }
	if allowed(stored) && loaded() {
		return nil, nil
	}
	err := withQuorum(ctx, site.Node, "lift the revocation of", who.String(), func(ctx context.Context) error {
		was, err := site.Registrar.Readmit(ctx, who)
		if was {
			warnings = []string{who.String() + " was revoked, and can now sign in again; its earlier certificates and sessions stay revoked"}
		}
		return err
	})
	if err == nil {
		retryFor(ctx, trustWait, loaded) // Otherwise the console refuses the link.
	}
	return warnings, err
}

// announceLink raises an alert about a link if the site has approvers, who have not been asked.
func (s *Service) announceLink(ctx context.Context, who console.Person) {
	if now, err := requests.GetSettings(s.router.target.Node.Catalog()); err == nil && len(now.Approvers) == 0 {
		return
	}
	s.eventLog.node.Events.Record(events.Event{Kind: events.KindRequest, Action: "InviteToConsole", Person: caller(ctx), Object: "person/" + who.Name,
		Outcome: events.OK, Codes: []string{events.CodeLinkCreated},
		Text: fmt.Sprintf("%s created a link that signs its holder in to the console as %s", s.author(ctx), who),
		Hint: "if that person did not ask for it, find out who has root on the node; to see who is signed in, run redoubt host list --sessions"})
}

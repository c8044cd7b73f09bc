package service

import (
	"context"
	"fmt"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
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

// InviteToConsole makes a sign-in link. Its maker can use it, so over the network it gives
// no right to act under another name: plans name those who may confirm.
func (s *signIns) InviteToConsole(ctx context.Context, r *adminv1.InviteToConsoleRequest) (*adminv1.InviteToConsoleResponse, error) {
	c, err := s.served()
	if err != nil {
		return nil, err
	}
	who := console.Person{Name: r.GetName(), Role: pki.Role(r.GetRole())}
	if p, _ := admin.PeerFrom(ctx); !p.Local && who.Role != pki.RoleViewer && who.String() != p.String() {
		return nil, &redoubt.Error{Op: "invite", Object: who.String(), Err: fmt.Errorf("over the network, operators may only invite viewers and themselves: %w", redoubt.ErrDenied),
			Hint: "run the command as root on the node"}
	}
	link, expires, err := c.Invite(who, caller(ctx), r.GetTtl().AsDuration())
	return &adminv1.InviteToConsoleResponse{Url: link, Expires: stamp(expires)}, err
}

// SignOutOfConsole ends the sessions and links of a person at this node.
func (s *signIns) SignOutOfConsole(_ context.Context, r *adminv1.SignOutOfConsoleRequest) (*adminv1.SignOutOfConsoleResponse, error) {
	c, err := s.served()
	if err != nil {
		return nil, err
	}
	return &adminv1.SignOutOfConsoleResponse{Ended: uint32(c.SignOut(r.GetName()))}, nil
}

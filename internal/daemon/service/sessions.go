package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

// Each node keeps the sessions of its own console, so that people can sign in without a quorum. To list
// or end them, the node that gets the call asks the others, which answer only for themselves.

// sessionsLimit is how long a node waits for another to list or end its sessions.
const sessionsLimit = 3 * time.Second

// fromAnotherNode reports whether a node has passed the call on.
func fromAnotherNode(ctx context.Context) bool {
	p, _ := admin.PeerFrom(ctx)
	return p.Role == pki.RoleTarget && len(admin.ForwardedBy(ctx)) > 0
}

// ListHosts lists the holders of certificates or, if asked, the sessions of the console.
func (s *Service) ListHosts(ctx context.Context, r *adminv1.ListHostsRequest) (*adminv1.ListHostsResponse, error) {
	if !r.GetSessions() {
		return s.enrolment.ListHosts(ctx, r)
	}
	list, missing := s.siteSessions(ctx)
	out := &adminv1.ListHostsResponse{Sessions: list, SessionsListed: true}
	for _, problem := range missing {
		out.Warnings = append(out.Warnings, "the list may be incomplete, because "+problem)
	}
	return out, nil
}

// siteSessions returns the sessions and links of all nodes, by name. missing has a clause for each node
// that has not listed its own.
func (s *Service) siteSessions(ctx context.Context) (list []*adminv1.ConsoleSession, missing []string) {
	node := s.router.target.Node
	members := []redoubt.NodeID{node.ID()}
	for _, n := range node.Catalog().Nodes() {
		if n.ID != node.ID() && n.State.Member() && !fromAnotherNode(ctx) {
			members = append(members, n.ID)
		}
	}
	type answer struct {
		list    []*adminv1.ConsoleSession
		problem string
	}
	answers := askEach(members, len(members), func(id redoubt.NodeID) (a answer) {
		a.list, a.problem = s.nodeSessions(ctx, id)
		return a
	})
	for i, a := range answers {
		for _, session := range a.list {
			session.Node = string(members[i])
		}
		list = append(list, a.list...)
		if a.problem != "" {
			missing = append(missing, fmt.Sprintf("node %s %s", members[i], a.problem))
		}
	}
	slices.SortFunc(list, func(a, b *adminv1.ConsoleSession) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Issued.AsTime().Compare(b.Issued.AsTime()))
	})
	return list, missing
}

// nodeSessions returns the sessions of one node, or a predicate that says why it cannot.
func (s *Service) nodeSessions(ctx context.Context, id redoubt.NodeID) (list []*adminv1.ConsoleSession, problem string) {
	c, err := s.router.peers.node(ctx, id)
	if c == nil && err == nil {
		if own, _ := s.served(); own != nil {
			list = own.Sessions()
		}
		return list, ""
	}
	var r *adminv1.ListHostsResponse
	if err == nil {
		r, err = callOnce(ctx, c, sessionsLimit, client.ListHosts, &adminv1.ListHostsRequest{Sessions: true})
	}
	switch {
	case err != nil:
		return nil, "does not answer"
	case !r.SessionsListed:
		return nil, "runs an earlier version"
	}
	return r.Sessions, ""
}

// SignOutOfConsole ends the sessions and links of a person, or one of them. It fails if there is none,
// and if one may be left on a node that it could not ask.
func (s *Service) SignOutOfConsole(ctx context.Context, r *adminv1.SignOutOfConsoleRequest) (*adminv1.SignOutOfConsoleResponse, error) {
	const op = "sign out"
	chosen := console.Selection{Who: pki.ParsePerson(r.GetName()), ID: r.GetSession()}
	list, missing := s.siteSessions(ctx)
	out, asked := &adminv1.SignOutOfConsoleResponse{}, map[string]bool{}
	for _, session := range list {
		if asked[session.Node] || !chosen.Has(session.Id, console.Person{Name: session.Name, Role: pki.Role(session.Role)}) {
			continue
		}
		asked[session.Node] = true
		n, err := s.signOutAt(ctx, redoubt.NodeID(session.Node), r, chosen)
		if err != nil && !errors.Is(err, redoubt.ErrNotFound) { // The session may just have expired.
			missing = append(missing, fmt.Sprintf("node %s failed (%s)", session.Node, causeText(err)))
		}
		out.Ended += n
	}
	switch {
	case chosen.ID != "" && out.Ended > 0:
	case len(missing) > 0:
		return nil, &redoubt.Error{Op: op, Object: r.GetName(),
			Err:  fmt.Errorf("sessions and links ended: %d; others may be left, because %s: %w", out.Ended, strings.Join(missing, ", and "), redoubt.ErrUnavailable),
			Hint: "run the command on that node when it is up, or shut the person out of all nodes with redoubt host revoke ROLE/NAME"}
	case out.Ended == 0:
		return nil, &redoubt.Error{Op: op, Object: r.GetName(), Err: fmt.Errorf("there is no such session or sign-in link: %w", redoubt.ErrNotFound),
			Hint: "to see who is signed in, run redoubt host list --sessions"}
	}
	return out, nil
}

func (s *Service) signOutAt(ctx context.Context, id redoubt.NodeID, r *adminv1.SignOutOfConsoleRequest, chosen console.Selection) (ended uint32, _ error) {
	c, err := s.router.peers.node(ctx, id)
	if err != nil {
		return 0, err
	}
	if c != nil {
		out, err := callOnce(ctx, c, sessionsLimit, client.SignOutOfConsole, r)
		return out.GetEnded(), err
	}
	own, err := s.served()
	if err != nil {
		return 0, err
	}
	return uint32(own.SignOut(chosen)), nil
}

// RevokeHost shuts out a host, or a person who has a certificate or a session. It warns if the name is
// still in use in another role, or was not in use at all.
func (s *Service) RevokeHost(ctx context.Context, r *adminv1.HostRequest) (*adminv1.HostResponse, error) {
	registrar, who := s.router.target.Registrar, pki.ParsePerson(r.GetName())
	h, unknown := registrar.Find(r.GetName())
	if unknown == nil && !h.Role.IsPerson() {
		return s.enrolment.RevokeHost(ctx, r)
	}
	name := cmp.Or(h.Name, who.Name)
	holders := s.peopleNamed(ctx, name)
	if errors.Is(unknown, redoubt.ErrNotFound) && who.Role == "" && len(holders) == 1 {
		r = &adminv1.HostRequest{Name: holders[0]}
	}
	out, err := s.enrolment.RevokeHost(ctx, r)
	revoked := pki.Identity{Role: pki.Role(out.GetHost().GetRole()), Name: out.GetHost().GetName()}
	if err != nil || !revoked.Role.IsPerson() {
		return out, err
	}
	if unknown != nil && !slices.Contains(holders, revoked.String()) {
		out.Warnings = append(out.Warnings, fmt.Sprintf("found no certificate or session of %s, so this only blocks the name, and certificates that were issued to it by hand", revoked))
	}
	for _, other := range holders {
		if other != revoked.String() {
			out.Warnings = append(out.Warnings, fmt.Sprintf("%[1]s has another role, and still has access; to end it, run redoubt host revoke %[1]q", other))
		}
	}
	return out, nil
}

// peopleNamed returns each ROLE/NAME with this name that has a certificate of the site, a session or a link.
func (s *Service) peopleNamed(ctx context.Context, name string) (ids []string) {
	sessions, _ := s.siteSessions(ctx) // A revocation reaches the missing nodes too.
	for _, session := range sessions {
		if session.Name == name {
			ids = append(ids, session.Role+"/"+name)
		}
	}
	for _, h := range s.router.target.Registrar.KnownHosts() {
		if h.Name == name && h.Role.IsPerson() && h.State == enrol.Approved {
			ids = append(ids, h.ID().String())
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

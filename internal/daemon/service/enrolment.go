package service

import (
	"cmp"
	"context"
	"crypto/x509"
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
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/plan"
)

// enrolment answers about tokens, hosts and the site's authority.
type enrolment struct{ target *Target }

// atNodeOnly refuses what would give a caller from the network more rights than it has.
func atNodeOnly(ctx context.Context, op string) error {
	if p, _ := admin.PeerFrom(ctx); !p.Local {
		return &redoubt.Error{Op: op, Err: fmt.Errorf("the request would grant more rights than an operator has, so it is not allowed over the network: %w", redoubt.ErrDenied), Hint: "run the command as root on a node of the secondary site"}
	}
	return nil
}

// CreateToken makes a token by which a host or a person joins.
func (s *enrolment) CreateToken(ctx context.Context, r *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
	role, err := pki.ParseRole(r.GetRole())
	if r.GetRole() == string(enrol.RoleRescue) {
		role, err = enrol.RoleRescue, nil
	}
	if role == pki.RoleTarget || role == pki.RoleKeeper {
		err = atNodeOnly(ctx, "create a token for the role "+string(role))
	}
	if err := cmp.Or(err, config.CheckLabels("labels", r.GetLabels())); err != nil {
		return nil, err
	}
	grant := enrol.Grant{Role: role, Name: r.GetName(), Approved: r.GetApproved(), Labels: r.GetLabels(), Uses: int(max(r.GetUses(), 1)), By: caller(ctx)}
	token, grant, err := s.target.Registrar.CreateToken(ctx, grant, cmp.Or(r.GetTtl().AsDuration(), 24*time.Hour))
	if err != nil {
		return nil, err
	}
	return &adminv1.CreateTokenResponse{Token: token.String(), Id: grant.ID(), Expires: stamp(grant.Ends)}, nil
}

// ListTokens lists them, without their secrets.
func (s *enrolment) ListTokens(ctx context.Context, _ *adminv1.ListTokensRequest) (*adminv1.ListTokensResponse, error) {
	all, err := s.target.Registrar.Tokens(ctx)
	out := &adminv1.ListTokensResponse{}
	for _, g := range all {
		out.Tokens = append(out.Tokens, &adminv1.Token{Id: g.ID(), Role: string(g.Role), Uses: uint32(g.Uses), Used: uint32(g.Used),
			Expires: stamp(g.Ends), Approved: g.Approved, Labels: g.Labels, Name: g.Name, By: g.By})
	}
	return out, err
}

// DeleteToken ends a token.
func (s *enrolment) DeleteToken(ctx context.Context, r *adminv1.DeleteTokenRequest) (*adminv1.DeleteTokenResponse, error) {
	return &adminv1.DeleteTokenResponse{}, s.target.Registrar.DeleteToken(ctx, r.GetId())
}

// ListHosts lists the holders of certificates that the site knows.
func (s *enrolment) ListHosts(ctx context.Context, _ *adminv1.ListHostsRequest) (*adminv1.ListHostsResponse, error) {
	all, a, err := s.target.Registrar.Hosts(ctx)
	out := &adminv1.ListHostsResponse{Authority: fromAuthority(a)}
	for _, h := range all {
		out.Hosts = append(out.Hosts, fromHost(h))
	}
	return out, err
}

// ApproveHost lets a host in.
func (s *enrolment) ApproveHost(ctx context.Context, r *adminv1.ApproveHostRequest) (*adminv1.HostResponse, error) {
	cert, err := x509.ParseCertificate(r.GetCertificate())
	if err != nil && len(r.GetCertificate()) > 0 {
		return nil, &redoubt.Error{Op: "read certificate", Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)}
	}
	return hostResponse(s.target.Registrar.Approve(ctx, r.GetName(), cert, caller(ctx)))
}

// DenyHost refuses a host that waits.
func (s *enrolment) DenyHost(ctx context.Context, r *adminv1.HostRequest) (*adminv1.HostResponse, error) {
	return hostResponse(s.target.Registrar.Deny(ctx, r.GetName()))
}

// RenameHost gives a host another name.
func (s *enrolment) RenameHost(ctx context.Context, r *adminv1.RenameHostRequest) (*adminv1.HostResponse, error) {
	return hostResponse(s.target.Registrar.Rename(ctx, r.GetName(), r.GetTo(), caller(ctx)))
}

// RevokeHost shuts a host out.
func (s *enrolment) RevokeHost(ctx context.Context, r *adminv1.HostRequest) (*adminv1.HostResponse, error) {
	h, err := s.target.Registrar.Revoke(ctx, r.GetName(), protectedIdentities(ctx)...)
	out := &adminv1.HostResponse{Host: fromHost(h.Host)}
	if n, ok := s.target.Node.Catalog().Node(redoubt.NodeID(h.Name)); ok && h.Role == pki.RoleTarget && n.State.Member() {
		reason := health.NodeRevoked.New(h.Name)
		out.Warnings = append(out.Warnings, reason.Text+"; "+reason.Hint)
	}
	if h.EndedTokens > 0 {
		out.Warnings = append(out.Warnings, fmt.Sprintf("also deleted the unused tokens created by or for %s (%d in total)", h.ID(), h.EndedTokens))
	}
	if len(h.Invited) > 0 {
		var names []string
		for _, invited := range h.Invited {
			names = append(names, invited.ID().String())
		}
		out.Warnings = append(out.Warnings, fmt.Sprintf("these identities joined with tokens created by %s, and have not been revoked: %s", h.ID(), strings.Join(names, ", ")))
	}
	for _, g := range s.target.Node.Catalog().Groups() {
		if g.Writer == h.ID().String() {
			out.Warnings = append(out.Warnings, fmt.Sprintf("%s is the current writer of group %s: it may continue to accept writes, which will not be replicated", h.Name, g.ID))
		}
	}
	return out, err
}

func (t *Target) revokedNodes() (ids []string) {
	rules, _ := requests.GetRules(t.Node.Catalog()) // Health reports an unreadable document.
	for _, n := range t.Node.Catalog().Nodes() {
		if rules.Revoked(pki.Identity{Role: pki.RoleTarget, Name: string(n.ID)}.String()) {
			ids = append(ids, string(n.ID))
		}
	}
	return ids
}

// RemoveHost shuts a host out, and forgets it.
func (s *enrolment) RemoveHost(ctx context.Context, r *adminv1.HostRequest) (*adminv1.HostResponse, error) {
	return hostResponse(s.target.Registrar.Remove(ctx, r.GetName(), protectedIdentities(ctx)...))
}

// RotateAuthority begins to replace the site's authority, or has that go on without some hosts.
func (s *enrolment) RotateAuthority(ctx context.Context, r *adminv1.RotateAuthorityRequest) (_ *adminv1.RotateAuthorityResponse, err error) {
	if len(r.GetWithout()) > 0 {
		a, err := s.target.Registrar.RotateWithout(ctx, r.GetWithout())
		return &adminv1.RotateAuthorityResponse{Authority: fromAuthority(a)}, err
	}
	var next *pki.Signer
	if len(r.GetAuthority()) > 0 {
		if err := atNodeOnly(ctx, "install a CA for the site"); err != nil {
			return nil, err
		}
		if next, err = pki.ParseSigner(r.GetAuthority()); err != nil {
			return nil, err
		}
	}
	a, err := s.target.Registrar.Rotate(ctx, next)
	return &adminv1.RotateAuthorityResponse{Authority: fromAuthority(a)}, err
}

func hostResponse(h enrol.Host, err error) (*adminv1.HostResponse, error) {
	return &adminv1.HostResponse{Host: fromHost(h)}, err
}

func fromHost(h enrol.Host) *adminv1.Host {
	out := &adminv1.Host{Name: h.Name, Alias: h.Alias, Role: string(h.Role), State: string(h.State), Key: string(h.Key),
		Addresses: h.Hosts, JoinedFrom: h.From, Expires: stamp(h.Ends), Labels: h.Labels}
	for _, g := range h.Groups {
		out.Groups = append(out.Groups, string(g))
	}
	return out
}

func fromAuthority(a enrol.Authority) *adminv1.Authority {
	return &adminv1.Authority{Key: string(a.Signer), RotationStep: uint32(a.Step), WaitsFor: a.WaitsFor}
}

// nameInUse returns why an operator's name belongs to a person who may have no certificate of the
// site, or "" if this node knows of no such person.
func (s *Service) nameInUse(id pki.Identity) string {
	if now, _ := requests.GetSettings(s.enrolment.target.Node.Catalog()); slices.Contains(now.Approvers, id.String()) {
		return "this name belongs to an approver"
	}
	if id.Role != pki.RoleOperator {
		return ""
	}
	for _, stored := range s.enrolment.target.Node.Catalog().RecoveryPlans() {
		if p, err := plan.Stored(stored.Text); err == nil && namesOperator(p, id.Name) {
			return "plan " + stored.Name + " already lists an operator with this name"
		}
	}
	if c, err := s.served(); err == nil && c.MaySignIn(console.Person{Name: id.Name, Role: id.Role}) {
		return "this name may already belong to a user of the web console"
	}
	return ""
}

// namesOperator reports whether a confirmation of the plan names the operator.
func namesOperator(p *plan.Plan, operator string) bool {
	return slices.ContainsFunc(p.Actions(), func(a *plan.Action) bool { return pki.ListsPerson(a.Operators, operator) })
}

// joinEvent describes the use of a token, which is no call of the admin API.
func joinEvent(j enrol.Join) events.Event {
	e := events.Event{Kind: events.KindAction, Action: "Join", Object: events.Site}
	if j.Err != nil {
		e.Outcome, e.Text = events.Failed, fmt.Sprintf("from %s: %v", j.From, j.Err)
		if errors.Is(j.Err, redoubt.ErrDenied) {
			e.Outcome = events.Denied
		}
		return e
	}
	e.Person, e.Object, e.Outcome = j.Host.ID().String(), "host/"+j.Host.Name, events.OK
	if j.Host.Role == pki.RoleTarget {
		e.Object = "node/" + j.Host.Name
	}
	e.New, e.Text = string(j.Host.State), fmt.Sprintf("from %s, with token %s of %s", j.From, j.Host.Token, j.Host.InvitedBy)
	return e
}

package service

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

// Readmitting a node or an approver needs approval, so revoking one over the network needs it too.
// That holds for every approver: the others on the list may be away, or one of them may be the
// intruder. Root on a node never waits, so a stolen certificate can always be stopped at once.

// revokedSubject is the key in a request's Subject that names the identity that it would shut out.
const revokedSubject = "revokes"

type protectedKey struct{}

// protectedIdentities returns the identities that the call may not revoke. The registrar checks
// them in the same transaction in which it resolves the name.
func protectedIdentities(ctx context.Context) []string {
	names, _ := ctx.Value(protectedKey{}).([]string)
	return names
}

func guardRevoke(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	var protected []string
	if len(c.rules.Approvers) > 0 && atNodeOnly(ctx, "") != nil {
		protected = slices.Clone(c.rules.Approvers)
		for _, n := range c.catalog().Nodes() {
			protected = append(protected, pki.Identity{Role: pki.RoleTarget, Name: string(n.ID)}.String())
		}
	}
	out, err := c.next(context.WithValue(ctx, protectedKey{}, protected))
	if refused, ok := errors.AsType[*enrol.ProtectedError](err); ok {
		id := refused.Host.ID().String()
		c.request = &adminv1.HostRequest{Name: id}
		summary := "revoke " + id
		if c.method == "RemoveHost" {
			summary = "revoke and remove " + id
		}
		return c.approvedOrByRoot(ctx, requests.Request{Summary: summary,
			Subject: map[string]string{revokedSubject: id, "host": id, "key": string(refused.Host.Key)}})
	}
	if now, _ := requests.GetRules(c.catalog()); err == nil && now.TooFewApprovers() {
		addWarning(out, "too few approvers are left; "+requests.ApproversLostHint)
	}
	return out, err
}

// keyReplaced differs from applicantChanged in that the site need not know the name.
func keyReplaced(s *Service, r *requests.Request) string {
	if h, err := s.router.target.Registrar.Find(r.Subject["host"]); err == nil && string(h.Key) != r.Subject["key"] {
		return "the name no longer belongs to that key"
	}
	return ""
}

// guardSignOut protects the sessions of other approvers, so that an intruder cannot keep them from
// cancelling requests. The call is repeated by its author, so that it ends no session that begins days later.
func guardSignOut(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	if atNodeOnly(ctx, "") == nil || fromAnotherNode(ctx) { // That node has applied this guard.
		return c.next(ctx)
	}
	who := pki.ParsePerson(subject(c.request))
	for _, role := range []pki.Role{pki.RoleOperator, pki.RoleKeeper} {
		id := pki.Identity{Role: cmp.Or(who.Role, role), Name: who.Name}.String()
		if slices.Contains(c.rules.Approvers, id) && id != person(ctx) {
			return c.approvedOrByRoot(ctx, requests.Request{Summary: "sign " + id + " out of the console", Repeat: true, Subject: map[string]string{revokedSubject: id}})
		}
	}
	return c.next(ctx)
}

// approvedOrByRoot is like approved, and its error also names the faster way.
func (c *guardedCall) approvedOrByRoot(ctx context.Context, r requests.Request) (connect.AnyResponse, error) {
	out, err := c.approved(ctx, r)
	if e, ok := errors.AsType[*redoubt.Error](err); ok {
		e.Hint = "to stop stolen credentials at once, run the command as root on a node; " + e.Hint
	}
	return out, err
}

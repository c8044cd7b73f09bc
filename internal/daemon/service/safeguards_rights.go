package service

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

// This file has the calls that need approval, but no delay. A call whose response holds a secret
// has Repeat set, so that only its author gets the response.

// guardUnlock does not ask the approvers for what no one can do.
func guardUnlock(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	group := groupOf(c.request)
	if l, ok := c.catalog().Lock(redoubt.GroupID(group)); ok && !l.InGrace() && len(c.rules.Approvers) > 0 {
		return nil, &redoubt.Error{Op: "withdraw the retention lock of group", Object: group, Err: fmt.Errorf("%s: %w", graceEnded, redoubt.ErrState),
			Hint: "no one can remove the lock, even with approval; for details, run redoubt retention show " + group}
	}
	return c.approved(ctx, requests.Request{Summary: "withdraw the retention lock of group " + group + " during its grace period"})
}

const graceEnded = "the lock's grace period has ended"

func lockIsFirm(s *Service, r *requests.Request) string {
	g, why := s.sameGroup(r)
	if l, ok := s.router.target.Node.Catalog().Lock(g.ID); why == "" && ok && !l.InGrace() {
		return graceEnded
	}
	return why
}

// privileged reports whether a role may change something through the admin API.
func privileged(role pki.Role) bool {
	return role == pki.RoleOperator || role == pki.RoleKeeper || role == pki.RoleTarget
}

func guardCreateToken(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.CreateTokenRequest)
	role := pki.Role(q.GetRole())
	if !privileged(role) || role != pki.RoleOperator && atNodeOnly(ctx, "") != nil { // The handler refuses the latter.
		return c.next(ctx)
	}
	summary := "create a token for the role " + q.GetRole() + ", under any name"
	if q.GetName() != "" {
		summary = fmt.Sprintf("create a token with which its holder becomes %s/%s", role, q.GetName())
	}
	return c.approved(ctx, requests.Request{Summary: summary, Repeat: true})
}

func guardApproveHost(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.ApproveHostRequest)
	if len(c.rules.Approvers) == 0 {
		return c.next(ctx)
	}
	h, err := c.site.Registrar.Find(q.GetName())
	if err != nil {
		return nil, err
	}
	q.Name = h.ID().String() // A short name could mean a host of another role a moment later.
	if !privileged(h.Role) {
		return c.next(ctx)
	}
	summary := fmt.Sprintf("admit %s, which joined from %s with the key %s", h.ID(), h.From, h.Key)
	if len(q.GetCertificate()) > 0 {
		summary = fmt.Sprintf("readmit %s with a certificate that was issued by hand", h.ID())
	}
	return c.approved(ctx, requests.Request{Summary: summary, Subject: map[string]string{"host": q.Name, "key": string(h.Key)}})
}

func applicantChanged(s *Service, r *requests.Request) string {
	if h, err := s.router.target.Registrar.Find(r.Subject["host"]); err != nil || string(h.Key) != r.Subject["key"] {
		return "the name no longer belongs to that key"
	}
	return ""
}

func guardRotateAuthority(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.RotateAuthorityRequest)
	r := requests.Request{Summary: "replace the site's CA with a new one", Repeat: len(q.GetAuthority()) > 0} // That has a private key.
	if len(q.GetWithout()) > 0 {
		r.Summary = "continue replacing the site's CA without " + strings.Join(q.GetWithout(), ", ")
	} else if r.Repeat {
		next, err := pki.ParseSigner(q.GetAuthority())
		if err != nil {
			return nil, err
		}
		r.Summary = "replace the site's CA with the one that has the key " + string(pki.KeyOf(next.Certificate))
	}
	return c.approved(ctx, r)
}

// guardNewRecoveryKey leaves the key itself out of the request, because the command makes a new
// one each time that it runs. So the approval lets the author create one key.
func guardNewRecoveryKey(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	switch q := c.request.(type) {
	case *adminv1.InitKeysRequest:
		if q.GetRecovery() == nil {
			return c.next(ctx)
		}
		c.request = &adminv1.InitKeysRequest{NoEncrypt: q.GetNoEncrypt()}
	case *adminv1.RotateKeysRequest:
		c.request = &adminv1.RotateKeysRequest{Lost: q.GetLost()}
	}
	return c.approved(ctx, requests.Request{Summary: "create a new recovery key, with which its holder can decrypt the site's data", Repeat: true})
}

func guardShareDisk(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.ShareDiskRequest)
	return c.approved(ctx, requests.Request{Summary: fmt.Sprintf("let iSCSI initiators read and write disk %.100q of group %s", q.GetDisk(), q.GetGroup()), Repeat: true,
		Subject: map[string]string{"disk": q.GetDisk(), "test": fmt.Sprint(q.GetTest())}})
}

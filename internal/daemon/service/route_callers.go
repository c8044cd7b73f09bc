package service

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// checkCaller enforces calls.Call.AtHost. It goes by the connection's peer, and ignores the headers of
// a forwarded call, which anyone can send. The daemon has already checked that a node is a member of the site.
func (r *router) checkCaller(ctx context.Context, call calls.Call, request any) error {
	p, hasCaller := admin.PeerFrom(ctx) // What a node does by itself has none.
	remoteChange := hasCaller && !p.Local && !call.ReadOnly
	if !remoteChange || !r.answersAsHost(call, request) {
		return nil
	}
	if call.AtHost == calls.Operators || call.AtHost == calls.Nodes && p.Role == pki.RoleTarget {
		return nil
	}
	self := r.peers.self
	why, hint := "only root on "+self+" may make this change", "run the command on "+self+" as root, without --server"
	if call.AtHost == calls.Nodes || call.Variant != nil && call.Variant.AtHost == calls.Nodes {
		why = self + " accepts this change only from its own root user, or through a node of the secondary site"
		hint += "; or send it to a node"
		if _, hasFlag := request.(hostRequest); hasFlag {
			hint += " with --host " + self + ", if the host allows remote management"
		}
	}
	return &redoubt.Error{Op: "authorise", Object: p.String(), Err: fmt.Errorf("%s: %w", why, redoubt.ErrDenied), Hint: hint}
}

// A hostRequest can name the host that it is for.
type hostRequest interface{ GetHost() string }

// answersAsHost reports whether a call acts on this daemon as a host or relay. A daemon that is also
// a node applies its site's safeguards to the calls that it would forward to any other host.
func (r *router) answersAsHost(call calls.Call, request any) bool {
	group := groupOf(request)
	switch {
	case r.target == nil, !call.By.Admits(calls.Node):
		return true
	case call.AtHost == calls.Nodes:
		return !r.isSiteOf(group)
	case call.AtHost == calls.RootOnly: // As a node, it would act on the site's copy of the disks.
		q, mayBeTest := request.(interface{ GetTest() bool })
		forTest := mayBeTest && q.GetTest()
		return r.protects(group) && !forTest && !meansProduction(r.source, r.target, redoubt.GroupID(group))
	}
	return false
}

// isSiteOf reports whether this daemon is a node, and does not protect the group with another site.
func (r *router) isSiteOf(group string) bool {
	if r.target == nil {
		return false
	}
	_, ours := r.target.Node.Catalog().Group(redoubt.GroupID(group))
	return ours || !r.protects(group)
}

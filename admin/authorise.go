package admin

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Peer is who calls.
type Peer struct {
	Role pki.Role // of the certificate; empty if Local
	Name string   // of the certificate; empty if Local

	Local bool // over the unix socket
	UID   int  // of the calling process, if Local
	PID   int  // of the calling process, if Local
}

// String returns "ROLE/NAME" or "uid N".
func (p Peer) String() string {
	if p.Local {
		return "uid " + strconv.Itoa(p.UID)
	}
	return string(p.Role) + "/" + p.Name
}

// Authorise says who may call what. The local socket (its mode 0600 is the check) and target
// (nodes forward to each other) may call everything; operator all but confirming the clock,
// which is what holds end by, and changing the settings of retention locks; keeper those two,
// holds, approving and cancelling requests, and what changes nothing;
// viewer what changes nothing. So no credential that can delete
// points can bring a hold nearer to its end, and none that can lock them can raise the limit. A source
// may call nothing: an intruder on a protected host must not reach its recovery points. It
// returns an error that wraps redoubt.ErrDenied.
func Authorise(p Peer, procedure string, readOnly bool) error {
	confirm := procedure == adminv1connect.AdminServiceConfirmClockProcedure
	lockSettings := procedure == adminv1connect.AdminServiceSetLockSettingsProcedure
	hold := procedure == adminv1connect.AdminServiceHoldPointProcedure
	review := procedure == adminv1connect.AdminServiceApproveRequestProcedure || procedure == adminv1connect.AdminServiceCancelRequestProcedure
	switch {
	case p.Role == pki.RoleKeeper && review:
		return nil
	case p.Role == pki.RoleOperator && lockSettings:
		return deny(p, "may not change the settings of retention locks, because they limit what an operator can lock", pki.RoleKeeper)
	case p.Local, p.Role == pki.RoleTarget, p.Role == pki.RoleOperator && !confirm:
		return nil
	case p.Role == pki.RoleKeeper && (readOnly || confirm || lockSettings || hold), p.Role == pki.RoleViewer && readOnly:
		return nil
	case p.Role == pki.RoleOperator:
		return deny(p, "may not confirm that a clock change is correct (redoubt retention confirm), because that could make holds on recovery points expire early", pki.RoleKeeper)
	case p.Role == pki.RoleKeeper:
		return deny(p, "may only view the site, put holds on recovery points, approve or cancel requests, and run redoubt retention confirm and lock-settings", pki.RoleOperator)
	case p.Role == pki.RoleViewer:
		return deny(p, "is read-only", pki.RoleOperator)
	}
	return deny(p, "may not use the admin API", pki.RoleOperator)
}

// deny explains what the role of p may not do, and how to get a role that may.
func deny(p Peer, limit string, needed pki.Role) error {
	return &redoubt.Error{Op: "authorise", Object: p.String(), Err: fmt.Errorf("the role %s %s: %w", p.Role, limit, redoubt.ErrDenied),
		Hint: fmt.Sprintf("use the local admin socket, or a certificate with the role %[1]s (on a node, run redoubt token create --role %[1]s --name NAME)", needed)}
}

type peerKey struct{}

// WithPeer returns a context that carries p, for a listener whose connections
// do not pass Server.
func WithPeer(ctx context.Context, p Peer) context.Context {
	return context.WithValue(ctx, peerKey{}, p)
}

// PeerFrom returns who calls, for a handler that logs or forwards it.
func PeerFrom(ctx context.Context) (Peer, bool) {
	p, ok := ctx.Value(peerKey{}).(Peer)
	return p, ok
}

package admin

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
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
// which is what holds end by, changing the settings of retention locks, and changing the connection
// to vCenter; keeper the first two,
// holds, approving and cancelling requests, and what changes nothing; viewer what changes nothing.
// A source may call nothing, although a node makes an exception for the files of its own groups. It
// returns an error that wraps redoubt.ErrDenied.
func Authorise(p Peer, procedure string, readOnly bool) error {
	call, _ := calls.AtPath(procedure)
	allowed, limit, needed := false, "may not use the admin API", pki.RoleOperator
	switch p.Role {
	case pki.RoleTarget:
		allowed = true
	case pki.RoleOperator:
		allowed, limit, needed = call.Rights.NotOperators == "", call.Rights.NotOperators, pki.RoleKeeper
	case pki.RoleKeeper:
		allowed, limit = readOnly || call.Rights.Keepers, "may only view the site, put holds on recovery points, approve or cancel requests, and run redoubt retention confirm and lock-settings"
	case pki.RoleViewer:
		allowed, limit = readOnly, "is read-only"
	}
	if allowed || p.Local {
		return nil
	}
	hint := fmt.Sprintf("use the local admin socket, or a certificate with the role %[1]s (on a node, run redoubt token create --role %[1]s --name NAME)", needed)
	if call.Rights.NotOperators != "" && !call.Rights.Keepers {
		hint = "run the command as root on a node of the secondary site"
	}
	return &redoubt.Error{Op: "authorise", Object: p.String(), Err: fmt.Errorf("the role %s %s: %w", p.Role, limit, redoubt.ErrDenied), Hint: hint}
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

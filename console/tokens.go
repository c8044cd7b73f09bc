package console

import (
	"context"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const (
	maxTokenLife    = 24 * time.Hour
	maxTokenRequest = 64 << 10 // bytes
)

// hostTokens serves CreateToken for the tokens that a session may create: each lets one new protected
// host or node ask for approval. A protected host cannot use the admin API, and has no access to the
// groups of other hosts. A token for any other role would give the session's holder an identity that
// outlasts the session, and a token with a name would replace the host of that name.
//
// A node has such an identity too, so its token is only for a console that uses the admin socket, whose
// user is root on a node already. The daemon refuses it to everyone else in any case.
func hostTokens(node *admin.Client) http.Handler {
	const procedure = adminv1connect.AdminServiceCreateTokenProcedure
	return connect.NewUnaryHandlerSimple(procedure, func(ctx context.Context, r *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
		role := pki.Role(r.GetRole())
		newHost := (role == pki.RoleSource || role == pki.RoleTarget && onNode(node)) && r.GetName() == ""
		limited := r.GetUses() <= 1 && !r.GetApproved() && r.GetTtl().AsDuration() <= maxTokenLife
		if !newHost || !limited {
			return nil, admin.ToConnect(procedure, denied("authorise",
				"the console can only create a token for one new protected host, which expires within a day and needs approval", "use redoubt token create"))
		}
		// The request is built again, so that a field which this version does not know cannot pass.
		token, err := node.CreateToken(ctx, &adminv1.CreateTokenRequest{Role: r.GetRole(), Ttl: r.GetTtl(), Labels: r.GetLabels()})
		return token, admin.ToConnect(procedure, err)
	}, connect.WithReadMaxBytes(maxTokenRequest))
}

// onNode reports whether the console reaches its node through the admin socket.
func onNode(node *admin.Client) bool { return strings.HasPrefix(node.Target(), "unix:") }

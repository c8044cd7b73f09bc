package console

import (
	"context"
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func (witness) CreateToken(ctx context.Context, r *adminv1.CreateTokenRequest) (*adminv1.CreateTokenResponse, error) {
	return &adminv1.CreateTokenResponse{Token: r.GetRole() + " in " + r.GetLabels()["env"] + " by " + admin.Asker(ctx)}, nil
}

func TestSessionCreatesOnlyTokensForNewHosts(t *testing.T) {
	const create, forHost = "POST " + rpcPath + "CreateToken", `{"role":"source","labels":{"env":"prod"}}`
	b := newBed(t)
	v := b.signedIn(alice)
	b.contains(v.want(200, create, forHost), "source in prod by operator/alice")
	for _, request := range []string{
		`{"role":"operator"}`, `{"role":"viewer"}`, `{"role":"keeper"}`, `{"role":"target"}`,
		`{"role":"client"}`, `{"role":"runner"}`, `{"role":"relay"}`,
		`{"role":"source","name":"host1"}`, `{"role":"source","approved":true}`,
		`{"role":"source","uses":2}`, `{"role":"source","ttl":"86401s"}`,
	} {
		b.contains(v.want(403, create, request), "one new protected host")
	}
	b.contains(b.signedIn(Person{"vera", pki.RoleViewer}).want(403, create, forHost), "read-only")
	b.visitor().want(401, create, forHost)
}

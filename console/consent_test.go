package console

import (
	"context"
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// CancelFailover has two consequences.
func (witness) CancelFailover(ctx context.Context, r *adminv1.CancelFailoverRequest) (*adminv1.CancelFailoverResponse, error) {
	return &adminv1.CancelFailoverResponse{}, admin.RequireAccepted(ctx, "cancel the failover of", r.GetGroup(), []*adminv1.Consequence{
		{Id: "clients-1", Kind: admin.KindClients, Text: "the first client", NeedsAcceptance: true},
		{Id: "clients-2", Kind: admin.KindClients, Text: "the second client", NeedsAcceptance: true},
	})
}

func TestDaemonLearnsWhatThePageAccepts(t *testing.T) {
	v := newBed(t).signedIn(alice)
	const cancel, request = "POST " + rpcPath + "CancelFailover", `{"group":"shop"}`
	v.contains(v.want(400, cancel, request), "the first client")
	v.contains(v.want(400, cancel, request, "Redoubt-Accept: clients-1"), "the second client")
	v.want(200, cancel, request, "Redoubt-Accept: clients-1, clients-2")
}

package service

import (
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestOnlyOperatorsSeeArgumentsInOldEvents(t *testing.T) {
	const text = "stages: [{pre: [{script: s, args: [hunter2"
	for role, shown := range map[pki.Role]bool{pki.RoleOperator: true, pki.RoleKeeper: false, pki.RoleViewer: false} {
		e := &adminv1.Event{Action: "PutPlan", OldValue: "name: shop", NewValue: text}
		hideLoggedArguments(admin.WithPeer(t.Context(), admin.Peer{Role: role}), e)
		if (e.NewValue == text) != shown || e.OldValue != "name: shop" {
			t.Errorf("a %s gets %v", role, e)
		}
	}
}

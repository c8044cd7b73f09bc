package admin

import (
	"testing"

	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestNoRoleBothLocksAndSetsTheLimits(t *testing.T) {
	for role, want := range map[pki.Role][2]bool{pki.RoleOperator: {true, false}, pki.RoleKeeper: {false, true}, pki.RoleViewer: {}, pki.RoleSource: {}} {
		may := func(procedure string) bool { return Authorise(Peer{Role: role}, procedure, false) == nil }
		if got := [2]bool{may(adminv1connect.AdminServiceLockRetentionProcedure), may(adminv1connect.AdminServiceSetLockSettingsProcedure)}; got != want {
			t.Errorf("%s may lock and set the limits: %v, want %v", role, got, want)
		}
	}
}

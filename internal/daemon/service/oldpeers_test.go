package service

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

func TestOnlyUsableRescueTokensOfOlderReleasesAreNamed(t *testing.T) {
	now := time.Now()
	old := enrol.Grant{Hash: "0123456789abcdef", Role: enrol.RoleRescue, Name: "db1", Uses: 1, Ends: now.Add(time.Hour)}
	current, used, ofHost := old, old, old
	current.Release, used.Used, ofHost.Role = version.Current().String(), 1, pki.RoleSource
	found := olderRescueTokens([]enrol.Grant{old, current, used, ofHost}, now)
	if len(found) != 1 || !strings.Contains(found[0].Fix, "redoubt token remove "+old.ID()) {
		t.Errorf("got %v, want only the old token", found)
	}
}

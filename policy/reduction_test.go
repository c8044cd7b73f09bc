package policy_test

import (
	"testing"

	"github.com/redoubt-dr/redoubt/policy"
)

func TestReduction(t *testing.T) {
	const daily = "latest every 1d for 90d"
	for _, c := range []struct {
		key, from, to string
		reduces       bool
	}{
		{policy.KeyArchive, daily, "", true},
		{policy.KeyArchive, daily, "off", true},
		{policy.KeyArchive, daily, "latest every 2d for 365d", true},
		{policy.KeyArchive, daily, "latest every 1h for 89d", true},
		{policy.KeyArchive, daily, "latest-app every 1h for 91d", false},
		{policy.KeyArchive, daily + ", 12 monthly", daily + ", 11 monthly, 5 yearly", true},
		{policy.KeyArchive, daily + ", 1 yearly", daily, true},
		{policy.KeyArchive, daily + ", 4 weekly, 1 yearly", daily + ", 12 monthly", false},
		{policy.KeyArchive, "", daily, false},
		{policy.KeyDetectionOff, "", "db", true},
		{policy.KeyDetectionOff, "web", "*", true},
		{policy.KeyDetectionOff, "", "db2,web", false},
		{policy.KeyDetectionOff, "*", "db", false},
		{policy.KeyDetectionOff, "db", "", false},
	} {
		if got := policy.Reduction("db", c.key, c.from, c.to); (got != "") != c.reduces {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

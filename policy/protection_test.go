package policy

import (
	"slices"
	"testing"
)

func TestWeakens(t *testing.T) {
	const daily, fsck = "latest every 1d for 90d", "fsck of latest every 1d"
	for _, c := range []struct {
		key, from, to string
		weakens       bool
	}{
		{KeyRetention, "every=1h,1h=30d,bookmarks=30d", "every=1h,1h=29d,bookmarks=30d", true},
		{KeyRetention, "every=1h,1h=30d,bookmarks=30d", "every=2h,1h=30d,bookmarks=30d", false},
		{KeyArchive, daily, "", true},
		{KeyArchive, daily, "off", true},
		{KeyArchive, daily, "latest every 2d for 365d", true},
		{KeyArchive, daily, "latest every 1h for 89d", true},
		{KeyArchive, daily, "latest every 1h for 91d", false},
		{KeyArchive, daily, "latest-app every 1h for 91d", true},
		{KeyArchive, "latest-app every 1d for 90d", daily, false},
		{KeyArchive, daily + ", 12 monthly", daily + ", 11 monthly, 5 yearly", true},
		{KeyArchive, daily + ", 1 yearly", daily, true},
		{KeyArchive, daily + ", 4 weekly, 1 yearly", daily + ", 12 monthly", false},
		{KeyArchive, "", "latest-app every 1d for 90d", false},
		{KeyChecks, fsck, "", true},
		{KeyChecks, fsck, "true of latest every 1d", true},
		{KeyChecks, fsck, "fsck of latest every 2d", true},
		{KeyChecks, fsck, "fsck of latest-app every 1d", true},
		{KeyChecks, fsck, fsck + " without hash", true},
		{KeyChecks, fsck + " without hash", "sql of latest-app every 7d, fsck of latest every 1h", false},
		{KeyRPO, "30s", "", true},
		{KeyRPO, "1m", "0s", true},
		{KeyRPO, "", "2m", true},
		{KeyRPO, "2m", "", true},
		{KeyRPO, "2m", "1m", false},
		{KeyRPO, "", "1m", false},
		{KeyShutdownGrace, "", "16m", true},
		{KeyShutdownGrace, "5m", "", true},
		{KeyShutdownGrace, "1h", "", false},
		{KeyDetectionOff, "", "db", true},
		{KeyDetectionOff, "db", "", false},
		{"journal.max", "2GiB", "1GiB", false},
	} {
		if Weakens(c.key, c.from, c.to) != c.weakens {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestProtectionHasTheChecksOfTheStrongestPolicy(t *testing.T) {
	set := Set{Policies: parse(t,
		"{name: all, checks: [{script: a.sh, every: 90m, hash: false}, {script: b, at: latest-app}]}",
		"{name: scratch, match: {groups: {tier: scratch}}, checks: []}")}
	if got := set.Protection("g", nil).Checks(); len(got) != 2 || !slices.Equal(got, set.Policies[0].Checks) {
		t.Errorf("got the checks %v", got)
	}
	if got := set.Protection("g", Labels{"tier": "scratch"}); len(got) != 0 {
		t.Errorf("an empty list leaves %v", got)
	}
}

package move

import (
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestIsSuspected(t *testing.T) {
	doubt := &adminv1.Trust{State: "in-doubt"}
	for name, tc := range map[string]struct {
		st   *adminv1.VerifyStatus
		want bool
	}{
		"no status":             {nil, false},
		"this disk":             {&adminv1.VerifyStatus{Trust: doubt, Suspicion: "changed", SuspectedDisks: []string{"vda", "vdb"}}, true},
		"another disk":          {&adminv1.VerifyStatus{Trust: doubt, Suspicion: "changed", SuspectedDisks: []string{"vda"}}, false},
		"old daemon":            {&adminv1.VerifyStatus{}, false},
		"old daemon, suspicion": {&adminv1.VerifyStatus{Suspicion: "changed"}, true},
	} {
		if got := isSuspected(tc.st, "vdb"); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

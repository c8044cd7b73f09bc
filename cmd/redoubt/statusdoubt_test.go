package main

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A node does not know that the host is verifying, and health does not show the doubt after a crash.
func TestStatusShowsTheDoubtAfterACrash(t *testing.T) {
	for state, want := range map[string]bool{"in-doubt": true, "trusted": false} {
		g := &adminv1.Group{Verify: &adminv1.VerifyStatus{Last: &adminv1.Verification{}, Trust: &adminv1.Trust{State: state, Cause: "a crash"}}}
		if got := strings.Join(concerns(&adminv1.NodeInfo{}, g), "\n"); strings.Contains(got, "in doubt until they are verified again: a crash") != want {
			t.Errorf("%s: status says %q", state, got)
		}
	}
}

package admin

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// An old primary that answers and takes nothing is no trouble of the network.
func TestHealthSaysWhyReverseStands(t *testing.T) {
	h := Health(&adminv1.Group{State: "ReverseReplicating", Reverse: &adminv1.Reverse{Peer: "source/s1", LastError: "journal full"}}, Beside{})
	if len(h.Reasons) != 1 || !strings.Contains(h.Reasons[0].Text, "journal full") {
		t.Errorf("%v", h)
	}
}

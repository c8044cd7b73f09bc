package setup

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestDeadTargetsAreReplaced(t *testing.T) {
	const head = "name: s1\nadvertise: s1:7700\nsource:\n  targets:\n    - relay/r1@r1:7700 # kept\n"
	old := head + "    - \"old1:7700\"\n    - nat:7700\n    - \"old2:7700\"\n"
	got, err := withLiveTargets([]byte(old), pki.RoleSource, []string{"new:7700"}, func(addr string) bool { return addr == "nat:7700" })
	if err != nil || string(got) != head+"    - \"new:7700\"\n    - nat:7700\n" {
		t.Errorf("got %v:\n%s", err, got)
	}
}

package policy

import (
	"strings"
	"testing"
	"time"
)

func TestShutdownGrace(t *testing.T) {
	set := Set{Policies: parse(t, "{name: lab, match: {groups: {tier: lab}}, shutdown_grace: 3d}")}
	for tier, want := range map[string]time.Duration{"lab": 72 * time.Hour, "gold": defaultShutdownGrace} {
		if got := set.Protection("g", Labels{"tier": tier}).ShutdownGrace(); got != want {
			t.Errorf("%s: got %v, want %v", tier, got, want)
		}
	}
	for _, value := range []string{"0s", "59s", "31d", "soon"} {
		if _, err := Parse([]byte("name: p\nshutdown_grace: " + value)); err == nil || !strings.Contains(err.Error(), KeyShutdownGrace) {
			t.Errorf("%s gave the error %v", value, err)
		}
	}
}

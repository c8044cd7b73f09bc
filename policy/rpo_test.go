package policy

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

func TestRPOTargetFollowsTheStrongestPolicy(t *testing.T) {
	set := Set{Host: Labels{"env": "prod"}, Policies: parse(t,
		"{name: all, rpo: 5m}",
		"{name: gold, match: {groups: {tier: gold}}, rpo: 30s}",
		"{name: fast, priority: 9, match: {groups: {tier: gold}}, bookmark_every: 1h}",
		"{name: lab, priority: 9, match: {hosts: {env: lab}}, rpo: 1d}",
		"{name: scratch, match: {groups: {tier: scratch}}, rpo: 0s}")}
	for tier, want := range map[string]time.Duration{"gold": 30 * time.Second, "silver": 5 * time.Minute, "scratch": 0} {
		labels := Labels{"tier": tier}
		explained := set.Explain("h", "g", Group{Labels: labels}).Settings
		last := explained[len(explained)-1]
		if got := set.Protection("g", labels).RPO(); got != want || last.Key != KeyRPO || last.InForce != timeline.FormatSpan(want) {
			t.Errorf("%s: the target is %v, explained as %+v; want %v", tier, got, last, want)
		}
	}
	if HostKey(KeyRPO) {
		t.Error("a released host would be expected to apply the key")
	}
}

func TestBadRPOTargets(t *testing.T) {
	for _, value := range []string{"30", "500ms", "31d", "-1m", "soon", "[1m]"} {
		if _, err := Parse([]byte("name: p\nrpo: " + value)); err == nil || !strings.Contains(err.Error(), "rpo") {
			t.Errorf("rpo: %s gave the error %v", value, err)
		}
	}
}

package policy_test

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/policy"
)

func TestOnlyTheSiteTurnsDetectionOff(t *testing.T) {
	var set policy.Set
	for _, text := range []string{"name: a\ndetection_off: [swap, db]", "name: b\nmatch: {hosts: {env: lab}}\ndetection_off: ['*']"} {
		p, err := policy.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		set.Policies = append(set.Policies, *p)
	}
	if !set.Protection("db", nil).DetectionOff() || set.Protection("db2", nil).DetectionOff() {
		t.Error("the list does not apply to exactly its groups")
	}
	if set.Host = (policy.Labels{"env": "lab"}); !set.Protection("db2", nil).DetectionOff() {
		t.Error("* does not apply to all groups of a matching host")
	}
	for text, want := range map[string]string{
		"name: c\nmatch: {groups: {tier: scratch}}\ndetection_off: ['*']": "match.groups",
		"name: c\ndetection_off: ['a,b']":                                 "detection_off",
	} {
		if _, err := policy.Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want one about %s", text, err, want)
		}
	}
}

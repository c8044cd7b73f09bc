package config

import (
	"slices"
	"testing"
)

func TestTheRelaySectionIsChecked(t *testing.T) {
	nodes := []string{"t1:7700"}
	for key, relay := range map[string]Relay{
		"":                 {Targets: nodes, Limit: "mon-fri 08:00-18:00 2MiB, 20MiB"},
		"relay.targets":    {},
		"relay.targets[0]": {Targets: []string{"t1"}},
		"relay.targets[1]": {Targets: []string{"t1:7700", "relay/r2@r2:7700"}},
		"relay.room":       {Targets: nodes, Room: 500},
		"relay.limit":      {Targets: nodes, Limit: "fast"},
	} {
		c := &Config{Name: "r1", Relay: &relay}
		c.preset()
		c.derive()
		got := ""
		for _, f := range Check(c) {
			got += f.Key
		}
		if got != key || !slices.Equal(c.Roles(), []string{"relay"}) {
			t.Errorf("%+v: faults at %q, roles %v", relay, got, c.Roles())
		}
	}
}

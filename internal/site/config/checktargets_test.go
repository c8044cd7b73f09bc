package config

import (
	"strings"
	"testing"
)

func TestRelaysAmongTargets(t *testing.T) {
	for list, fault := range map[string]string{
		`relay/r1@10.0.0.5:7700, t1:7700`:  "",
		`"relay/r1@[2001:db8::1]:7700"`:    "",
		`relay/10.0.0.5:7700`:              "relay/NAME@HOST:PORT",
		`relay/r1@10.0.0.5`:                "is not of the form HOST:PORT",
		`relay/r1@a:7700, relay/r1@b:7700`: "source.targets[1]",
	} {
		_, err := Parse([]byte("name: s1\nsource:\n  targets: [" + list + "]\n"))
		if (err == nil) != (fault == "") || err != nil && !strings.Contains(err.Error(), fault) {
			t.Errorf("%s: %v, want %q", list, err, fault)
		}
	}
}

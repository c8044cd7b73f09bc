package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestFaultsAreLimited(t *testing.T) {
	for keys, want := range map[int]string{150: "50 more problems are not listed", 7000: "too many keys"} {
		var text strings.Builder
		for i := range keys {
			fmt.Fprintf(&text, "k%d: 1\n", i)
		}
		var v struct {
			Name string `yaml:"name"`
		}
		faults, _ := errors.AsType[Faults](Decode([]byte(text.String()), &v, func() Faults { return nil }))
		if len(faults) > 101 || !strings.Contains(faults.Error(), want) {
			t.Errorf("%d keys: %d faults, and none with %q", keys, len(faults), want)
		}
	}
}

func TestLongListsAreNotTooManyKeys(t *testing.T) {
	for _, item := range []string{"- name: a\n  node: b\n", "  - name: a\n    more:\n      k: v\n", "  - {name: a, node: b}\n"} {
		if f := tooManyKeys([]byte("groups:\n" + strings.Repeat(item, 2*maxKeys))); f != nil {
			t.Errorf("%q: %s", item, f)
		}
	}
}

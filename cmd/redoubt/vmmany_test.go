package main

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestUnprotectedVMsOnOtherNodesAreAnError(t *testing.T) {
	c, _, err := newRoot(&app{}).Find([]string{"vm", "protect"})
	if err == nil {
		err = c.ParseFlags([]string{"--tag", "dr", "--label", "team=a b", "--label", "tier=1", "--dry-run"})
	}
	if err != nil || leftUnprotected(c, nil, nil) != nil || leftUnprotected(c, []string{"101"}, nil) == nil {
		t.Fatal(err)
	}
	got := redoubt.Hint(leftUnprotected(c, nil, map[string][]string{"pve2": {"201"}}))
	if want := "run on pve2: redoubt vm protect --tag dr --label 'team=a b' --label tier=1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

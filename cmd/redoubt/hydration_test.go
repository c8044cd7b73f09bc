package main

import (
	"slices"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestHydrationLines(t *testing.T) {
	half := func(hint string) *adminv1.Hydration {
		return &adminv1.Hydration{DoneBytes: 1 << 20, TotalBytes: 2 << 20, Hint: hint}
	}
	got := hydrationLines([]*adminv1.Export{
		{Group: "a", Kind: "failover", Hydration: half("")},
		{Group: "b", Kind: "failover", Hydration: half("no space")},
		{Group: "f", Kind: "failover", Hydration: &adminv1.Hydration{DoneBytes: 1 << 20, TotalBytes: 2 << 20, Error: "lost", Hint: "repair"}},
		{Group: "c", Kind: "failover", Hydration: &adminv1.Hydration{Complete: true}},
		{Group: "d", Kind: "failover"},
		{Group: "e", Kind: "test", Hydration: half("")},
	})
	progress := ": copying the disks to this node, " + iec(1<<20) + " of " + iec(2<<20) + " done (" + percent(1, 2) + ")"
	if want := []string{"a" + progress, "b" + progress + "; paused: no space", "f" + progress + "; cannot copy the rest at present: lost"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

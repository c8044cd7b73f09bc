package main

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestAnOpenGapEndsWithItsEpoch(t *testing.T) {
	for latest, want := range map[uint64]string{1: "not caught up yet", 3: "the end of epoch 1"} {
		var out strings.Builder
		printGaps(&out, []*adminv1.Gap{{Epoch: 1, AfterLsn: 7}}, latest)
		if !strings.Contains(out.String(), want) {
			t.Errorf("in epoch %d, want %q:%s", latest, want, &out)
		}
	}
}

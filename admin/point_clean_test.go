package admin_test

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
)

func TestAnOlderNodeDoesNotTakeLatestCleanForLatest(t *testing.T) {
	p, err := admin.ParsePoint("latest-clean")
	if err != nil || admin.FormatPoint(p) != "latest-clean" {
		t.Fatalf("got %v, %v", p, err)
	}
	p.LatestClean = false // An older node does not know the field.
	if spec, err := admin.ToPoint(p); err == nil && (spec.Bookmark == "" || redoubt.ValidName("bookmark", spec.Bookmark) == nil) {
		t.Errorf("an older node could open %s", spec)
	}
}

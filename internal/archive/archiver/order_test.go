package archiver

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func testRollback(s *site) {
	newestIs := func(want string) {
		s.Helper()
		s.after(day)
		_, points := s.stored()
		if inBucket, atSite := points[len(points)-1].Position.String(), s.status("g").Newest.Point; inBucket != want || atSite != want {
			s.Errorf("the newest point is %s in the bucket and %s at the site, want %s", inBucket, atSite, want)
		}
	}
	s.setUp(s.request())
	s.write("g")
	newestIs("1:1")
	s.write("g")
	newestIs("1:2")
	s.propose(catalog.Promote{Group: "g", Kind: catalog.PromoteUnplanned, Point: redoubt.Position{Epoch: 1, LSN: 1}, NewEpoch: 2,
		Writer: catalog.TargetWriter(s.ID()), Now: s.now().UnixNano()})
	newestIs("2:1")
	s.propose(catalog.CancelFailover{Group: "g", NewEpoch: 3, Now: s.now().UnixNano()})
	newestIs("3:2")
}

func TestRollbackIsArchivedAtOnce(t *testing.T) {
	s := newFolderSite(t)
	for range 2 {
		s.write("g")
		s.after(day)
	}
	promote := func(p redoubt.Position) {
		s.propose(catalog.Promote{Group: "g", Kind: catalog.PromoteUnplanned, Point: p, NewEpoch: p.Epoch + 1, Writer: catalog.TargetWriter(s.ID()), Now: s.now().UnixNano()})
		s.after(0)
	}
	promote(position(1))
	s.lists("1:1, 1:2, 2:1")
	s.propose(catalog.CancelFailover{Group: "g", NewEpoch: 3, Now: s.now().UnixNano()})
	s.after(0)
	s.lists("1:1, 1:2, 2:1, 3:2")
	promote(redoubt.Position{Epoch: 3, LSN: 2}) // It discards nothing.
	s.lists("1:1, 1:2, 2:1, 3:2")
}

func testArchiveOfOtherSite(old *site) {
	warned := func(s *site) bool {
		r, err := s.a.Set(s.Context(), s.request())
		s.must(err)
		return strings.Contains(strings.Join(r.Warnings, " "), "redoubt archive setup --bucket "+s.request().Url)
	}
	for range 2 { // the second setup finds the archive of the first
		if warned(old) {
			old.Error("a site was warned of its own archive")
		}
	}
	if !warned(newSite(old.T, old.server, old.bucket)) {
		old.Error("a rebuilt site was not told that it starts a second archive")
	}
}

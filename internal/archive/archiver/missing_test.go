package archiver

import (
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// Locked objects cannot be deleted, so the connection is moved to an empty prefix instead.
func testEmptiedBucket(s *site) {
	r := s.request()
	r.VerifyEvery.Seconds = 0 // The uploads alone must notice.
	s.setUp(r)
	for range 2 {
		s.write("g")
		s.after(day)
	}
	moveTo := func(bucket string) {
		set := s.scheduler.conn.settings
		x, err := s.a.unseal(&set)
		s.must(err)
		s.scheduler.stop()
		s.bucket, set.URL = bucket, s.proxy.URL+"/"+bucket
		s.scheduler.conn, err = s.a.connect(set, x, 0)
		s.must(err)
	}
	s.pruned = 1
	moveTo(s.bucket + "-emptied")
	s.after(day) // The group is idle, and must be uploaded all the same.
	s.warns("g", "damaged")
	listed := s.a.Points("g")
	if _, points := s.stored(); len(points) != 1 || s.status("g").Points != 1 || len(listed) != 2 || listed[0].Damaged || !listed[1].Damaged {
		s.Errorf("the bucket has %d points, and the site lists %v", len(points), listed)
	}
	s.after(missingWarning)
	s.warns("g")
	if failed := slices.DeleteFunc(slices.Clone(s.events), func(e events.Event) bool { return e.Outcome != events.Failed }); len(failed) != 1 {
		s.Errorf("want one event about the loss, got %v", failed)
	}
}

func testUnprotectedGroup(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.after(0)
	g, _ := s.Catalog().Group("g")
	g.State = catalog.StateUnprotected
	if st := s.a.Groups()(&g); st.Schedule != "" || st.Points != 1 {
		s.Errorf("want the point and no schedule, got %v", st)
	}
}

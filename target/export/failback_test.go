package export

import (
	"testing"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// After a restart, both the job's driver and the reopening of production claim a running failback.
func TestFailbackContinuesAfterASecondClaim(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	job := func() catalog.Job {
		j, _ := s.options.Node.Catalog().RunningJob("g")
		return j
	}
	s.until("the end of the failover", func() bool { return job().ID == 0 })
	g, err := s.m.propose(t.Context(), s.group(), catalog.ReverseReplicate{Group: "g", Epoch: in.Epoch})
	s.check(err)
	_, _, err = s.m.start(t.Context(), g, catalog.BeginJob{Kind: catalog.JobFailback, Limit: int64(drainTimeout), Fixed: true})
	s.check(err)
	s.until("the driver's claim", func() bool { return job().Term >= 2 })
	for range 3 { // a driver that has not begun its step yet simply starts again
		term := job().Term
		_, err = s.m.outlive(in.Spec)
		s.check(err)
		s.until("the driver's next claim", func() bool { return job().Term >= term+2 })
	}
}

package export

import (
	"context"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// The job of reverse replication waits for a host that is gone, and other commands still run.
func TestJobThatWaitsForTheHostBlocksNothing(t *testing.T) {
	s := newOneNode(t)
	s.failOver()
	s.m.jobs.idle(t.Context(), "g")
	_, _, err := s.m.jobs.start(t.Context(), s.group(), catalog.BeginJob{Kind: catalog.JobReverse, Do: catalog.ReverseReplicate{Group: "g", Epoch: s.group().Epoch, Now: time.Now().UnixNano()}})
	s.check(err)
	s.until("the driver to run the job", func() bool {
		j, _ := s.options.Node.Catalog().RunningJob("g")
		return j.Term > 1
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, in, err := s.m.Grow(ctx, "g", "d", 2<<20)
	s.check(err)
	if j, running := s.options.Node.Catalog().RunningJob("g"); !running || j.Step != catalog.StepConnect || in.CurrentDisks()[0].Size != 2<<20 {
		t.Errorf("the job is %+v, and the disks are %v", j, in.CurrentDisks())
	}
}

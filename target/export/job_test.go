package export

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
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

// Commands that would break a failback are refused while it waits for the host, before they stop any write.
func TestWaitingFailbackRefusesConflictingCommands(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.m.jobs.idle(t.Context(), "g")
	_, err := s.options.Node.Propose(t.Context(), catalog.ReverseReplicate{Group: "g", Epoch: s.group().Epoch, Now: time.Now().UnixNano()})
	s.check(err)
	s.until("reverse replication", func() bool {
		p, _ := s.m.registry.production("g")
		return p.reverseStatus() != nil
	})
	_, _, err = s.m.jobs.start(t.Context(), s.group(), catalog.BeginJob{Kind: catalog.JobFailback, Limit: int64(drainTimeout), Fixed: true})
	s.check(err)
	_, _, grow := s.m.Grow(t.Context(), "g", "d", 2<<20)
	_, pause := s.m.Operate(t.Context(), "g", catalog.OpPause, "", "")
	_, change := s.m.Change(t.Context(), "g", timeline.PointSpec{Position: in.Point}, Choices{})
	for name, err := range map[string]error{"grow": grow, "pause": pause, "change": change, "the check before a change": s.m.changeAllowed(t.Context(), s.group())} {
		if !errors.Is(err, redoubt.ErrState) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

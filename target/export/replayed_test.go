package export

import (
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// oldNode has served an epoch with one stored write. A standby is now replaying its log.
type oldNode struct {
	*oneNode
	in *Instance
}

func newOldNode(t *testing.T, unstoredWrite bool, sinceTakeover time.Duration) oldNode {
	s, now := newOneNode(t), time.Now()
	_, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.m.idle(t.Context(), "g")
	s.options.Now = func() time.Time { return now }
	in := s.restart()
	s.store(in, 0, 'a')
	if unstoredWrite {
		s.cut.Store(true)
		in = s.restart()
		s.write(in, 1, 'b')
	}
	s.check(s.m.amendServing(t.Context(), "g", 2, func(v *Serving) {
		v.Epoch, v.Log, v.Changes = 3, "log", []NodeChange{{Epoch: 3, From: "n1", To: "n2", At: now.Add(-sinceTakeover), Lost: true, Recovered: in.Point.LSN + 99}}
		v.Released = 1 // so that the log does not count yet
	}))
	_, err = s.options.Node.Propose(t.Context(), catalog.CancelFailover{Group: "g", NewEpoch: 3})
	s.check(err)
	s.until("the end of production", func() bool { _, err := s.m.production("g"); return err != nil })
	s.check(s.m.dropSuperseded(t.Context(), "g")) // This waits for the tidy loop.
	return oldNode{s, in}
}

// finishReplay gives the new node a standby that has the replayed writes.
func (s oldNode) finishReplay(recovered redoubt.LSN) {
	s.check(s.m.amendServing(s.Context(), "g", 3, func(v *Serving) { v.Released, v.Changes[0].Recovered = 0, recovered }))
}

func TestOldNodeKeepsItsWritesUntilTheReplaySurvives(t *testing.T) {
	s := newOldNode(t, false, 0)
	if _, err := os.Stat(s.in.dir); err != nil {
		t.Fatalf("the folder was given up during the replay: %v", err)
	}
	s.finishReplay(s.in.Head().LSN)
	s.until("the deletion", func() bool { _, err := os.Stat(s.in.dir); return err != nil })
	if s.check(s.m.publishUnstored(t.Context())); len(s.m.Unstored()) > 0 {
		t.Errorf("a branch is left: %+v", s.m.Unstored()[0])
	}
}

func TestLateReplayMakesABranchUnflushed(t *testing.T) {
	s := newOldNode(t, true, replayWait)
	s.until("the branch", func() bool { return len(s.m.Unstored()) > 0 })
	if u := s.m.Unstored()[0]; u.Unflushed || u.Writes != 2 {
		t.Fatalf("got %+v, want the stored write too, and both counted as flushed", u)
	}
	s.finishReplay(s.in.Head().LSN - 1)
	s.until("the correction", func() bool { return s.m.Unstored()[0].Unflushed })
}

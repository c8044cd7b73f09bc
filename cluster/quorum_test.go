package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// A node that is left alone says so, though nobody wants anything of it, and who
// is missing; and no longer when one of them is back.
func TestQuorum(t *testing.T) {
	s := newSite(t, 3)
	left := s.nodes[0]
	if q := left.node.Quorum(); q.Voters != 3 || q.Lost {
		t.Fatalf("three nodes: %+v", q)
	}
	s.nodes[1].kill()
	s.nodes[2].kill()
	s.eventually(func() bool {
		q := left.node.Quorum()
		slices.Sort(q.Silent)
		return q.Lost && q.Leaderless > 0 && slices.Equal(q.Silent, []redoubt.NodeID{"n2", "n3"})
	}, "the loss of the majority")
	s.nodes[1].start()
	s.eventually(func() bool { return !left.node.Quorum().Lost }, "the end of that")
}

func TestCatchingUpAfterARestart(t *testing.T) {
	s := newSite(t, 3)
	leader, away := s.leader(), s.follower()
	s.propose(leader, createG("old"))
	s.sameEverywhere()
	noErr(t, away.node.Snapshot()) // It starts with a catalog that looks complete.
	away.stop()
	s.propose(leader, createG("new"))
	away.start()
	s.eventually(func() bool { return !away.node.CatchingUp() }, "the node to catch up")
	if _, ok := away.node.Catalog().Group("new"); !ok {
		t.Error("the node claims to have caught up, but lacks what was committed while it was away")
	}
}

func TestReachedByOthers(t *testing.T) {
	now := time.Now()
	h := newHealth(func() time.Time { return now })
	for _, step := range []struct {
		what         string
		after        time.Duration
		answer, want uint64 // The answer 0 stands for none.
	}{
		{"the first answer", 0, 10, 10},
		{"steady contact", time.Second, 20, 10},
		{"a short silence", linkGap + time.Second, 0, 10},
		{"contact again", 0, 30, 30},
		{"a long silence", peerIndexExpiry, 0, 0},
	} {
		now = now.Add(step.after)
		if step.answer > 0 {
			h.heard("n2", writePong("Leader", step.answer))
		}
		if got := h.reachedByOthers(); got != step.want {
			t.Errorf("%s: %d, want %d", step.what, got, step.want)
		}
	}
}

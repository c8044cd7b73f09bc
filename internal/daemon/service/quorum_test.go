package service

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
)

func TestWhenACallGivesUpOnTheQuorum(t *testing.T) {
	one, two := []redoubt.NodeID{"t2"}, []redoubt.NodeID{"t2", "t3"}
	for _, c := range []struct {
		name   string
		quorum cluster.Quorum
		waited time.Duration
		gone   bool
	}{
		{"an election", cluster.Quorum{Voters: 3, Silent: one}, 3 * time.Second, false},
		{"a slow election", cluster.Quorum{Voters: 3, Silent: one, Lost: true}, 10 * time.Second, false},
		{"an election without end", cluster.Quorum{Voters: 3, Lost: true}, electionWait, true},
		{"a short silence of most nodes", cluster.Quorum{Voters: 3, Silent: two}, 3 * time.Second, false},
		{"nodes that may just have been started", cluster.Quorum{Voters: 3, Silent: two, Lost: true}, time.Second, false},
		{"a minority", cluster.Quorum{Voters: 3, Silent: two, Lost: true}, minorityWait, true},
		{"half of the nodes", cluster.Quorum{Voters: 4, Silent: two, Lost: true}, minorityWait, true},
		{"a node that is in no cluster", cluster.Quorum{}, electionWait, true},
	} {
		if got := quorumGone(c.quorum, c.waited); got != c.gone {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}

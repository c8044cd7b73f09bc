package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestRequestsToIdleFollowersAreDelayed(t *testing.T) {
	type request = raft.AppendEntriesRequest
	const event = 100 * time.Millisecond
	notice, heartbeat := request{Term: 2, PrevLogEntry: 7, LeaderCommitIndex: 7}, request{Term: 2}
	write := func(s *idleFollowers, _ func()) { s.writing(8) }
	fails := func(id raft.ServerID) func(*idleFollowers, func()) {
		return func(s *idleFollowers, _ func()) { s.finished(id, &heartbeat, false, s.nextHeartbeat()) }
	}
	for _, c := range []struct {
		name      string
		confirmed request // what the follower has accepted; the log ends at 7
		next      request
		meanwhile func(s *idleFollowers, closeNode func())
		want      time.Duration
	}{
		{"repeated notice", notice, notice, nil, 4 * time.Second},
		{"heartbeat", notice, heartbeat, nil, 250 * time.Millisecond},
		{"first notice of a commit", request{Term: 2, PrevLogEntry: 7, LeaderCommitIndex: 6}, notice, nil, 0},
		{"follower lacks an entry", request{Term: 2, PrevLogEntry: 6, LeaderCommitIndex: 6}, heartbeat, nil, 0},
		{"new term", notice, request{Term: 3}, nil, 0},
		{"entries", notice, request{Term: 2, PrevLogEntry: 7, LeaderCommitIndex: 7, Entries: []*raft.Log{{Index: 8}}}, nil, 0},
		{"leader writes", notice, notice, write, event},
		{"follower restarts", notice, notice, fails("n2"), event},
		{"another follower restarts", notice, notice, fails("n3"), 4 * time.Second},
		{"node closes", notice, notice, func(_ *idleFollowers, closeNode func()) { closeNode() }, event},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				s := newIdleFollowers(ctx, time.Second)
				s.writing(7)
				s.finished("n2", &c.confirmed, true, s.nextHeartbeat())
				if c.meanwhile != nil {
					time.AfterFunc(event, func() { c.meanwhile(s, cancel) })
				}
				began := time.Now()
				s.delay("n2", &c.next)
				if got := time.Since(began); got != c.want {
					t.Errorf("delayed for %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestFollowersBecomeIdle(t *testing.T) {
	s := newSite(t, 3)
	s.propose(s.follower(), createG("g"))
	s.eventually(func() bool {
		f := s.leader().node.trans.followers
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.idle) == 2
	}, "both followers are idle")
}

package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func mirrored(id string) catalog.CreateGroup {
	g := createG(id)
	g.K = 1
	return g
}

// create adds a group once all nodes are registered.
func (s *site) create(id string) {
	s.eventually(func() bool { return len(s.leader().node.Catalog().Nodes()) == len(s.nodes) }, "all nodes are registered")
	s.propose(s.leader(), mirrored(id))
}

// leaveUncommitted kills all nodes but the leader, and restarts that with a group "late" that only its own log has.
func (s *site) leaveUncommitted() (left *host) {
	left = s.leader()
	s.create("g")
	s.sameEverywhere()
	for _, h := range s.nodes {
		if h != left {
			h.isolate(true)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	_, _ = left.node.Propose(ctx, mirrored("late")) // It cannot be committed.
	left.stop()
	for _, h := range s.nodes {
		if h != left {
			h.kill()
			h.isolate(false)
		}
	}
	left.start()
	s.eventually(func() bool {
		_, ok := left.node.Catalog().Group("g")
		return ok
	}, "the catalog is replayed")
	return left
}

// One of three nodes replays only what was committed. Raft continues from there when the others return.
func TestReplayWithoutAQuorum(t *testing.T) {
	s := newSite(t, 3)
	left := s.leaveUncommitted()
	if _, ok := left.node.Catalog().Group("late"); ok {
		t.Error("an entry was applied that the other nodes can replace")
	}
	for _, h := range s.nodes {
		if h != left {
			h.start()
		}
	}
	s.create("g1")
	s.sameEverywhere()
	noErr(t, left.node.Snapshot())
	left.stop()
	left.start()
	s.create("g2")
	s.sameEverywhere()
}

// Raft delivers the entries that were applied early, and takes no snapshot until it has caught up.
func TestEarlyEntriesApplyOnce(t *testing.T) {
	applied := 0
	f := &fsm{machine: catalog.NewStateMachine(), applied: func(catalog.Command) { applied++ }}
	entry := func(index uint64) *raft.Log {
		data := catalog.EncodeEnvelope(catalog.Envelope{Serial: index, Cmd: mirrored("g")})
		return &raft.Log{Index: index, Type: raft.LogCommand, Data: data}
	}
	noErr(t, errors.Join(f.applyEarly(entry(1)), f.applyEarly(entry(2))))
	for index := range uint64(3) {
		f.Apply(entry(index + 1))
		if _, err := f.Snapshot(); (err == nil) != (index > 0) {
			t.Errorf("a snapshot after entry %d: %v", index+1, err)
		}
	}
	if applied != 3 {
		t.Errorf("3 entries were applied %d times", applied)
	}
}

package cluster

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// inPlaceOf makes a host with a new name, and an empty folder, at the address of a lost one.
func (s *site) inPlaceOf(lost *host, id redoubt.NodeID) *host {
	s.t.Helper()
	h := s.host(id)
	h.listen(lost.addr)
	for _, n := range s.nodes {
		if n != lost {
			h.join = append(h.join, n.addr)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes = append(s.nodes, h)
	return h
}

// A machine lost its disk, and comes back under a new name at the same address: the old
// node is dead, and the new one replaces it.
func TestNewNameAtTheSameAddress(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader()
	s.propose(l, createG("g"))
	f := s.follower()
	f.kill()
	s.refusal(redoubt.ErrNotFound, func(ctx context.Context) error { return l.node.Replace(ctx, f.id, "n4") })
	s.operate("invite", func(ctx context.Context) error { return l.node.Invite(ctx, "n4") })
	s.refusal(redoubt.ErrState, func(ctx context.Context) error { return l.node.Replace(ctx, f.id, "n4") })
	h := s.inPlaceOf(f, "n4")
	h.open()
	s.eventually(func() bool { return s.state(l, "n4") == catalog.NodeActive }, "n4 active")
	s.eventually(func() bool { return !l.node.Alive(f.id) }, "the old node is dead though n4 is at its address")
	movesARaftPeer(t)
	s.operate("replace", func(ctx context.Context) error { return l.node.Replace(ctx, f.id, "n4") })
	s.eventually(func() bool { return s.state(l, f.id) == catalog.NodeRemoved && l.voters() == 3 }, "the old node gone")
	s.eventually(func() bool {
		servers, _, err := l.node.servers()
		for _, x := range servers {
			if string(x.ID) == "n4" && string(x.Address) == h.addr {
				return true
			}
		}
		return err != nil
	}, "its address in Raft's configuration")
	for _, n := range s.nodes {
		if n != l && n != h && n != f {
			n.kill()
		}
	}
	s.propose(h, catalog.UpdateGroup{Group: "g", SourceAddr: "x:1"}) // its vote counts
}

// A node with an empty log at the address of a lost one does not vote in its place: what was
// committed stays.
func TestStrangerDoesNotVote(t *testing.T) {
	s := newSite(t, 3)
	a := s.leader()
	s.propose(a, createG("g"))
	s.sameEverywhere()
	var rest []*host
	for _, n := range s.nodes {
		if n != a {
			rest = append(rest, n)
		}
	}
	b, c := rest[0], rest[1]
	c.isolate(true)
	s.commitNext(a, "g", 10)
	a.kill()
	b.kill() // and its disk is gone
	h := s.inPlaceOf(b, "n4")
	h.open()
	c.isolate(false)
	s.eventually(func() bool { return strings.Contains(c.log.String(), "a different daemon, target/n4") }, "seeing who is there")
	if c.node.IsLeader() {
		t.Error("it leads with the vote of a stranger")
	}
	a.start()
	s.eventually(func() bool { g, _ := c.node.Catalog().Group("g"); return g.Committed.LSN == 10 }, "what was committed")
}

// A copy of a node, with an address of its own, does not take its place; nor does the
// original when the copy has it.
func TestCopyOfANode(t *testing.T) {
	s := newSite(t, 3)
	f := s.follower()
	f.stop()
	twin := s.host(f.id)
	noErr(t, os.CopyFS(twin.dir, os.DirFS(f.dir)))
	f.start()
	s.eventually(func() bool { return s.leader().node.Alive(f.id) }, "the original is back")
	twin.founders = f.founders
	twin.listen(loopback.NewAddr())
	s.mu.Lock()
	s.nodes = append(s.nodes, twin)
	s.mu.Unlock()
	twin.open()
	twin.ends(redoubt.ErrExists)
	twin.kill()
	if n, _ := s.leader().node.Catalog().Node(f.id); n.Addr != f.addr {
		t.Errorf("%s is looked for at %s", f, n.Addr)
	}

	movesARaftPeer(t)
	f.kill()
	twin.start() // while it is away this is a node that has moved
	s.eventually(func() bool {
		n, _ := s.leader().node.Catalog().Node(f.id)
		return n.Addr == twin.addr && s.leader().node.Alive(f.id)
	}, "the copy in its place")
	f.start()
	f.ends(redoubt.ErrExists)
}

// No node can be told to others at the address of another one that is there.
func TestAddressOfAnother(t *testing.T) {
	s := newSite(t, 3)
	l, f := s.leader(), s.follower()
	s.operate("invite", func(ctx context.Context) error { return l.node.Invite(ctx, "n4") })
	h := s.newcomer("n4")
	h.addr = f.addr
	h.open()
	h.ends(redoubt.ErrExists)
}

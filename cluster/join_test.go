package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// newcomer makes a host that shall join, and does not start it.
func (s *site) newcomer(id redoubt.NodeID) *host {
	s.t.Helper()
	h := s.host(id)
	h.listen(loopback.NewAddr())
	for _, n := range s.nodes {
		h.join = append(h.join, n.addr)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes = append(s.nodes, h)
	return h
}

func (s *site) state(at *host, id redoubt.NodeID) catalog.NodeState {
	n, ok := at.node.Catalog().Node(id)
	if !ok {
		return catalog.NodeRemoved
	}
	return n.State
}

func (s *site) operate(what string, f func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	if err := f(ctx); err != nil {
		s.t.Fatalf("%s: %v (hint: %s)", what, err, redoubt.Hint(err))
	}
}

func (s *site) refusal(want error, f func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	if err := f(ctx); !errors.Is(err, want) || redoubt.Hint(err) == "" {
		s.t.Fatalf("got %v (hint %q), want %v", err, redoubt.Hint(err), want)
	}
}

// insist gives up a dead node, again while the machine is so busy that others
// seem away for a moment.
func (s *site) insist(ctx context.Context, n *Node, id redoubt.NodeID) (err error) {
	s.eventually(func() bool { err = n.Remove(ctx, id, true); return !errors.Is(err, redoubt.ErrState) }, "removal")
	return err
}

// voters is how many votes there are, as h knows.
func (h *host) voters() (n int) {
	for _, m := range h.node.Status().Nodes {
		if m.Voter {
			n++
		}
	}
	return n
}

// A node that comes without an invitation waits; with one it catches up by a
// snapshot, because the log no longer reaches back, gets a vote, and counts.
func TestNodeJoins(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader()
	s.propose(l, createG("g"))
	for range 4 {
		for range 50 {
			s.commitNext(l, "g", 2)
		}
		noErr(t, l.node.Snapshot())
	}
	if first, err := l.node.store.log.FirstIndex(); err != nil || first < 50 {
		t.Fatalf("the leader's log begins at %d, %v: it tells nothing about snapshots", first, err)
	}
	h := s.newcomer("n4")
	h.open()
	s.eventually(func() bool { return strings.Contains(h.log.String(), "waiting for an operator to add this node") }, "being told to wait")
	s.operate("invite", func(ctx context.Context) error { return s.follower().node.Invite(ctx, "n4") })
	s.eventually(func() bool { return s.state(l, "n4") == catalog.NodeActive }, "n4 active")
	if v := l.voters(); v != 4 {
		t.Errorf("%d votes", v)
	}
	if n := h.node.Catalog().SegmentCount("g", 1); n != 200 {
		t.Errorf("n4 is active and knows %d of 200 segments", n)
	}
	s.commitNext(h, "g", 3)
	// Its vote counts: with two of four there is no majority, with three there is.
	s.follower().kill()
	s.commitNext(h, "g", 3)
	s.sameEverywhere()

	h.kill() // and it comes back as what it is, without the founders' list
	h.start()
	s.sameEverywhere()
}

// A founder's list does not make a node a member of a cluster that is there.
func TestFoundingTwiceIsRefused(t *testing.T) {
	s := newSite(t, 3)
	h := s.newcomer("n4")
	h.join, h.founders = nil, append(append([]Peer(nil), s.peers...), Peer{ID: "n4", Addr: h.addr})
	_, err := h.tryOpen()
	if !errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "" {
		t.Fatalf("got %v", err)
	}
}

// A wiped node is known, and a removed name too: both are refused.
func TestNamesAreUsedOnce(t *testing.T) {
	s := newSite(t, 4)
	f := s.follower()
	l := s.leader()
	f.kill()
	s.eventually(func() bool { return !l.node.Alive(f.id) }, "seen dead")
	s.operate("remove", func(ctx context.Context) error { return s.insist(ctx, l.node, f.id) })
	s.refusal(redoubt.ErrExists, func(ctx context.Context) error { return l.node.Invite(ctx, f.id) })
	s.eventually(func() bool { return l.voters() == 3 }, "its vote gone")
	old := f.dir
	f.dir = t.TempDir()
	f.listen(f.addr)
	if _, err := f.tryOpen(); !errors.Is(err, redoubt.ErrExists) {
		t.Fatalf("a wiped node came back: %v", err)
	}
	f.closePort()
	f.dir = old // and with its folder it ends, and says why
	f.start()
	select {
	case err := <-f.fatal:
		if !errors.Is(err, redoubt.ErrState) || redoubt.Hint(err) == "" {
			t.Errorf("it ended with %v", err)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the removed node goes on")
	}
}

// The leader is removed: another leads, and then it goes.
func TestLeaderIsRemoved(t *testing.T) {
	s := newSite(t, 4)
	s.propose(s.nodes[0], createG("g"))
	l := s.leader()
	s.refusal(redoubt.ErrState, func(ctx context.Context) error { return l.node.Remove(ctx, l.id, true) }) // it is alive
	s.operate("drain", func(ctx context.Context) error { return l.node.Drain(ctx, l.id, false) })
	s.eventually(func() bool { g, _ := l.node.Catalog().Group("g"); return g.Owner != l.id }, "another owner")
	s.operate("remove", func(ctx context.Context) error { return l.node.Remove(ctx, l.id, false) })
	select {
	case <-l.fatal:
	case <-time.After(20 * time.Second):
		t.Fatal("the removed leader goes on")
	}
	l.kill()
	next := s.leader()
	s.eventually(func() bool { return next.voters() == 3 }, "its vote gone")
	s.propose(next, catalog.UpdateGroup{Group: "g", SourceAddr: "x:1"})
	s.sameEverywhere()
}

// What would end in a cluster that cannot agree is refused.
func TestMajorityIsKept(t *testing.T) {
	s := newSite(t, 5)
	l := s.leader()
	var dead, other *host
	for _, h := range s.nodes {
		if h != l && dead == nil {
			dead = h
		} else if h != l {
			other = h
		}
	}
	dead.kill()
	second := s.follower()
	if second == other {
		t.Fatal("the test wants three followers")
	}
	second.kill() // three of five are left
	s.eventually(func() bool { return !l.node.Alive(dead.id) && !l.node.Alive(second.id) }, "seen dead")
	s.refusal(redoubt.ErrState, func(ctx context.Context) error { return l.node.Remove(ctx, other.id, false) })
	s.refusal(redoubt.ErrState, func(ctx context.Context) error { return l.node.Replace(ctx, other.id, l.id) })
	s.operate("remove the dead one", func(ctx context.Context) error { return s.insist(ctx, l.node, dead.id) })
	s.eventually(func() bool { return l.voters() == 4 }, "its vote gone")
}

// raceOn says that the race detector watches.
var raceOn bool

// movesARaftPeer skips what the race detector cannot watch: when a member has another
// address, raft replaces the whole peer under a lock without which its replication reads
// the peer's ID, which stays (updateLastAppended of raft 1.7.3).
func movesARaftPeer(t *testing.T) {
	if raceOn {
		t.Skip("not applicable: raft reads the ID of a peer whose address changes without its lock")
	}
}

// A node that comes back under another address tells the others by itself.
func TestNodeMoves(t *testing.T) {
	movesARaftPeer(t)
	s := newSite(t, 3)
	s.propose(s.nodes[0], createG("g"))
	for _, h := range []*host{s.follower(), s.leader()} {
		h.kill()
		h.listen(loopback.NewAddr()) // another address
		h.founders = nil             // its list is of the time of the founding
		h.join = []string{s.leader().addr}
		h.open()
		s.eventually(func() bool { n, _ := s.leader().node.Catalog().Node(h.id); return n.Addr == h.addr }, "the new address")
		s.eventually(func() bool { return s.leader().node.Alive(h.id) }, "being seen")
		s.sameEverywhere()
	}
	l := s.leader()
	for _, h := range s.nodes { // Raft uses the new addresses, too: any two can go on
		if h != l {
			h.kill()
			break
		}
	}
	s.commitNext(s.leader(), "g", 3)
	s.sameEverywhere()
}

// The whole site gets new addresses, and each node is told another way of them.
func TestSiteMoves(t *testing.T) {
	movesARaftPeer(t)
	for _, how := range []string{"bootstrap", "join"} {
		t.Run(how, func(t *testing.T) {
			s := newSite(t, 3)
			s.propose(s.nodes[0], createG("g"))
			s.sameEverywhere()
			var peers []Peer
			for _, h := range s.nodes {
				h.kill()
			}
			for _, h := range s.nodes {
				h.listen(loopback.NewAddr())
				peers = append(peers, Peer{ID: h.id, Addr: h.addr})
			}
			for _, h := range s.nodes {
				if h.founders = peers; how == "join" {
					h.founders, h.join = nil, []string{peers[0].Addr}
				}
			}
			for _, h := range s.nodes[:2] {
				h.open()
			}
			lost := s.nodes[2] // it is looked for, and shown, where it was
			s.eventually(func() bool {
				for _, m := range s.nodes[0].node.Status().Nodes {
					if m.ID == lost.id && !m.Alive && m.Addr != "" && m.Addr != lost.addr {
						return true
					}
				}
				return false
			}, "the node that is away in the status")
			lost.open()
			s.commitNext(s.leader(), "g", 3)
			for _, h := range s.nodes {
				s.eventually(func() bool {
					l := s.leader().node
					m, _ := l.Catalog().Node(h.id)
					servers, _, err := l.servers()
					return err == nil && m.Addr == h.addr && slices.ContainsFunc(servers, func(x raft.Server) bool { return string(x.Address) == h.addr })
				}, "its new address")
			}
			s.sameEverywhere()
		})
	}
}

// A cut-off node cannot change the membership, and the others can.
func TestMembershipUnderPartition(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader()
	l.isolate(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := l.node.Invite(ctx, "n8"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("the cut-off leader invites: %v", err)
	}
	next := s.leader()
	s.operate("invite", func(ctx context.Context) error { return next.node.Invite(ctx, "n4") })
	h := s.newcomer("n4")
	h.open()
	s.eventually(func() bool { return s.state(next, "n4") == catalog.NodeActive }, "n4 active")
	l.isolate(false)
	s.eventually(func() bool { return l.voters() == 4 }, "the old leader knows")
	s.sameEverywhere()
}

// A node that once joined starts with an empty directory while the others are down. Its vote must not
// elect a node that lacks committed entries.
func TestJoinedNodeWithoutDataDoesNotVote(t *testing.T) {
	s := newSite(t, 2)
	current, stale := s.leader(), s.follower()
	joined := s.newcomer("n3")
	joined.open()
	s.operate("invite", func(ctx context.Context) error { return current.node.Invite(ctx, "n3") })
	s.eventually(func() bool { return s.state(stale, "n3") == catalog.NodeActive }, "n3 active")
	stale.kill()
	s.propose(current, createG("g"))
	current.kill()
	joined.kill()

	dir := joined.dir
	joined.dir = t.TempDir()
	joined.start()
	stale.start()
	s.eventually(func() bool {
		return joined.node.last() > 0 || stale.node.Quorum().Lost
	}, "an election, or the loss of the quorum")
	if joined.node.last() > 0 {
		t.Fatal("the node with an empty directory has elected a leader")
	}

	joined.kill()
	joined.dir = dir
	joined.start()
	current.start()
	s.sameEverywhere()
	if _, ok := stale.node.Catalog().Group("g"); !ok {
		t.Error("a committed group is lost")
	}
}

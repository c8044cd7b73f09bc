package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

// propose asks the leader for a change with the certificate of this host alone.
func (h *host) proposeAlone(leader *host, c catalog.Command) error {
	pool := rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, netmux.ProtoPeer, h.cred)
	})
	defer pool.Close()
	_, err := pool.Call(h.site.t.Context(), leader.addr, methodPropose, catalog.EncodeEnvelope(catalog.Envelope{Client: catalog.ClientID{7}, Serial: 1, Floor: 1, Cmd: c}))
	return err
}

// A certificate of a node commands the cluster only while its holder is a member.
func TestOnlyMembersCommand(t *testing.T) {
	s := newSite(t, 4)
	s.propose(s.nodes[0], createG("g"))
	spare := s.host("spare")
	refused := func(h *host) {
		t.Helper()
		l := s.leader()
		if err := h.proposeAlone(l, catalog.AdvanceClock{Group: "g", To: 1 << 62, Confirm: true}); !errors.Is(err, redoubt.ErrDenied) || redoubt.Hint(err) == "" {
			t.Errorf("%s commands: %v", h.id, err)
		}
		if c, err := netmux.Dial(t.Context(), l.addr, netmux.ProtoRaft, h.cred); err == nil {
			_ = c.SetReadDeadline(time.Now().Add(5 * time.Second))
			if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("Raft listens to %s: %v", h.id, err)
			}
			_ = c.Close()
		}
	}
	refused(spare)
	s.operate("invite", func(ctx context.Context) error { return s.leader().node.Invite(ctx, "spare") })
	refused(spare)

	f := s.follower()
	if err := f.proposeAlone(s.leader(), catalog.UpdateGroup{Group: "g", SourceAddr: "x:1"}); err != nil {
		t.Errorf("a member: %v", err)
	}
	f.kill()
	l := s.leader()
	s.eventually(func() bool { return !l.node.Alive(f.id) }, "seen dead")
	s.operate("remove", func(ctx context.Context) error { return s.insist(ctx, l.node, f.id) })
	s.eventually(func() bool { return l.voters() == 3 }, "its vote gone")
	refused(f)
}

// A node that was away hears a leader that came in meanwhile.
func TestUnknownLeaderIsHeard(t *testing.T) {
	s := newSite(t, 3)
	away := s.follower()
	away.kill()
	s.operate("invite", func(ctx context.Context) error { return s.leader().node.Invite(ctx, "n4") })
	h := s.newcomer("n4")
	h.open()
	s.eventually(func() bool { return s.state(s.leader(), "n4") == catalog.NodeActive }, "n4 active")
	s.eventually(func() bool {
		if l := s.leader(); l != h {
			_ = l.node.raft.LeadershipTransferToServer("n4", "n4").Error() // tried again
		}
		return h.node.IsLeader()
	}, "n4 leads")
	away.start()
	s.eventually(func() bool { _, ok := away.node.Catalog().Node("n4"); return ok }, "hearing it")
}

// Raft does not answer a node that was removed on the connection that it had before.
func TestRemovedNodeLosesItsConnections(t *testing.T) {
	s := newSite(t, 4)
	s.propose(s.leader(), createG("g"))
	f := s.follower()
	f.kill()
	l := s.leader()
	var gate atomic.Bool
	gate.Store(true)
	unused, err := net.Listen("tcp", "127.0.0.1:0")
	noErr(t, err)
	tr := raft.NewNetworkTransportWithLogger(&streams{running: t.Context(), Listener: unused, gate: &gate, log: quiet(), dial: func(ctx context.Context, _ redoubt.NodeID) (net.Conn, error) {
		return netmux.Dial(ctx, l.addr, netmux.ProtoRaft, f.cred)
	}}, 1, time.Minute, newRaftLogger(quiet()))
	defer tr.Close()
	defer tr.CloseStreams()
	ask := func() error { // in term 0, which changes nothing; the transport keeps its connection
		return tr.AppendEntries(raft.ServerID(l.id), raft.ServerAddress(l.id),
			&raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.AppendEntriesResponse{})
	}
	noErr(t, ask())
	s.eventually(func() bool { return !l.node.Alive(f.id) }, "seen dead")
	s.operate("remove", func(ctx context.Context) error { return s.insist(ctx, l.node, f.id) })
	s.eventually(func() bool { return l.voters() == 3 && !l.node.mayTalk(f.id) }, "its vote gone")
	if ask() == nil {
		t.Error("Raft answers a node that was removed")
	}
}

package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// streams lets Raft talk over the node's one TLS port, once the node takes part.
type streams struct {
	net.Listener
	dial func(ctx context.Context, id redoubt.NodeID) (net.Conn, error)
	gate *atomic.Bool
	may  func(id redoubt.NodeID) bool
	gone func(id redoubt.NodeID) bool
	log  *slog.Logger

	running context.Context  // ends when the node closes
	refused complaint.Causes // of those who try again with each election
}

var _ raft.StreamLayer = (*streams)(nil)

// Accept returns the next connection of a member; others are closed.
func (s *streams) Accept() (net.Conn, error) {
	for {
		c, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if !s.gate.Load() {
			_ = c.Close()
			continue
		}
		var who pki.Identity
		if known, ok := c.(interface{ Identity() pki.Identity }); ok {
			who = known.Identity()
		}
		if who.Role == pki.RoleTarget && s.may(redoubt.NodeID(who.Name)) {
			return memberConn{c, redoubt.NodeID(who.Name), s.gone}, nil
		}
		s.refused.Warn(s.log, time.Now(), who.String(), "refused a Raft connection from a peer that is not a cluster member", "peer", who.String(), "addr", c.RemoteAddr().String())
		_ = c.Close()
	}
}

// memberConn is a connection of a member, which ends with the membership.
type memberConn struct {
	net.Conn
	id   redoubt.NodeID
	gone func(id redoubt.NodeID) bool
}

// Read drops what comes after the node's removal; Raft closes the connection then.
func (c memberConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.gone(c.id) {
		return 0, fail("accept Raft messages from node", string(c.id), fmt.Errorf("the node was removed from this cluster: %w", redoubt.ErrDenied), "")
	}
	return n, err
}

// Dial connects to the node of this name: see byName.
func (s *streams) Dial(name raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if !s.gate.Load() {
		return nil, fail("connect to", string(name), fmt.Errorf("this node has not joined the cluster yet: %w", redoubt.ErrUnavailable), "")
	}
	ctx, cancel := context.WithTimeout(s.running, timeout)
	defer cancel()
	c, err := s.dial(ctx, redoubt.NodeID(name))
	if err != nil {
		return nil, err
	}
	return outgoingConn{c, context.AfterFunc(s.running, func() { _ = c.Close() })}, nil
}

// outgoingConn is closed with the node. Raft's Shutdown would otherwise wait for a silent peer.
type outgoingConn struct {
	net.Conn
	release func() bool
}

// Close implements net.Conn.
func (c outgoingConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// byName has Raft call its peers by their names instead of their addresses, behind which
// another node may be by now.
type byName struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (byName) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// transport is raft.NetworkTransport without the heartbeat fast path: there
// the library changes term and vote beside its main loop, which can elect two
// leaders (hashicorp/raft issue 695). Without it heartbeats queue behind
// appends, so timeouts must exceed the worst fsync.
type transport struct {
	*raft.NetworkTransport
	advertise raft.ServerAddress
	log       raft.LogStore // see divergence.go
	screened  chan raft.RPC
	followers *idleFollowers
	mayLead   func() error
}

var (
	_ raft.WithPreVote = transport{}
	_ raft.WithClose   = transport{}
)

// AppendEntries implements raft.Transport. See idle.go and divergence.go for what it adds.
func (t transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.followers.delay(id, req)
	if err := t.mayLead(); err != nil {
		return err
	}
	due := t.followers.nextHeartbeat()
	err := t.NetworkTransport.AppendEntries(id, to, t.withFingerprint(req), resp)
	t.followers.finished(id, req, err == nil && resp.Success, due)
	return err
}

// RequestPreVote implements raft.WithPreVote. A node that must not lead does not stand for election.
func (t transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.mayLead(); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, to, req, resp)
}

// SetHeartbeatHandler ignores the fast path that Raft offers.
func (transport) SetHeartbeatHandler(func(raft.RPC)) {}

// LocalAddr is where the others reach this node, which the listener's own
// address (0.0.0.0, say) need not be.
func (t transport) LocalAddr() raft.ServerAddress { return t.advertise }

// EncodePeer gives others this node's address, not its name.
func (t transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

func newTransport(n *Node) transport {
	o := &n.o
	return transport{advertise: raft.ServerAddress(o.Advertise), log: n.store.log, screened: make(chan raft.RPC),
		followers: newIdleFollowers(n.ctx, o.Timeouts.Heartbeat), mayLead: n.mayLead,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: &streams{Listener: o.RaftListener, dial: n.dialNode, gate: &n.gate, may: n.mayTalk, gone: n.hasLeft, log: o.Logger, running: n.ctx},

			ServerAddressProvider: byName{},
			Logger:                n.raftLogger(),
			MaxPool:               3,
			// No pipelining: when its decoder ends (an answer of a newer term or
			// a refusal) while a request is being handed over, the library's
			// sender waits for ever. The peer gets nothing more, and Shutdown hangs.
			MaxRPCsInFlight: 1,
			Timeout:         max(10*time.Second, 2*o.Timeouts.Heartbeat),
		})}
}

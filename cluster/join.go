package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// joinCluster lets a node without a log take part in Raft only after the catalog has accepted its
// instance. It may be a member whose data directory is not mounted, and would then vote for any
// candidate, even one that lacks committed entries.
func (n *Node) joinCluster() {
	if n.register() {
		n.openGate()
	}
}

// register tells the catalog where this node is, again and again until it is
// in: through the leader, or, while it knows none (it is new, or has another
// address than the leader thinks), through any member that it can reach.
func (n *Node) register() (accepted bool) {
	me := catalog.NodeInfo{ID: n.o.ID, Addr: n.o.Advertise, Instance: n.self.Instance}
	delay := backoff.Delay{Min: n.o.Timeouts.Ping, Max: 2 * time.Second}
	for n.ctx.Err() == nil {
		err := n.registerOnce(me)
		switch {
		case err == nil:
			return true
		case errors.Is(err, redoubt.ErrExists) || errors.Is(err, redoubt.ErrInvalid) || errors.Is(err, redoubt.ErrState):
			n.fatal(err)
			return false
		case errors.Is(err, redoubt.ErrNotFound) && len(n.o.Join) > 0:
			n.o.Logger.Warn("waiting for an operator to add this node to the cluster", "error", err, "hint", redoubt.Hint(err))
		default:
			n.o.Logger.Debug("this node is not registered in the catalog yet", "error", err)
		}
		n.sleep(delay.Next())
	}
	return false
}

func (n *Node) registerOnce(me catalog.NodeInfo) error {
	ctx, cancel := context.WithTimeout(n.ctx, 10*time.Second)
	defer cancel()
	announce := catalog.AnnounceNode{Node: me, Domain: n.o.Domain}
	if n.hasLeader(ctx) && n.isServer() {
		old, err := n.registered(ctx)
		if err != nil {
			return err
		}
		if err := errors.Join(n.moved(ctx, old.Addr), n.free(ctx, me)); err != nil {
			return err
		}
		if _, err := n.Propose(ctx, catalog.PutNode{Node: me}); err != nil {
			return err
		}
		if old, _ = n.catalog.Node(me.ID); old.Domain == n.o.Domain {
			return nil
		}
		_, err = n.Propose(ctx, announce)
		return err
	}
	if err := catalog.Validate(announce); err != nil {
		return err
	}
	body := catalog.EncodeAnnounce(announce)
	last := fail("register node", string(me.ID), fmt.Errorf("no node of the cluster is reachable: %w", redoubt.ErrUnavailable), "")
	for _, addr := range n.contacts() {
		if g, err := n.greet(ctx, addr); err == nil {
			if err := n.moved(ctx, g.YouAddr); err != nil {
				return err
			}
		}
		_, err := n.o.Pool.Call(ctx, addr, methodAnnounce, body)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, redoubt.ErrNotFound) && n.isServer():
			// A founder, before the first leader.
		case !errors.Is(err, redoubt.ErrUnavailable) && ctx.Err() == nil:
			return err // a member has judged
		default:
			last = err
		}
	}
	return last
}

// registered returns what the cluster has of this node now. After a start its own catalog
// is as it left it, and knows nothing of a copy that has taken its place meanwhile. The
// leader may send its log to that copy: so the wait is short, and the next try asks the others.
func (n *Node) registered(ctx context.Context) (catalog.NodeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*n.o.Timeouts.Heartbeat)
	defer cancel()
	err := n.Barrier(ctx)
	me, _ := n.catalog.Node(n.o.ID)
	return me, err
}

// hasLeader waits a little for a leader: after a start there is none yet.
func (n *Node) hasLeader(ctx context.Context) bool {
	limit := time.NewTimer(4 * n.o.Timeouts.Heartbeat)
	defer limit.Stop()
	for {
		changed := n.leader.next()
		if _, ok := n.Leader(); ok {
			return true
		}
		if !n.isServer() {
			return false // nobody leads a node that is no member
		}
		select {
		case <-changed:
		case <-limit.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// isServer reports whether this node is in Raft's configuration, as far as it knows.
func (n *Node) isServer() bool {
	servers, _, err := n.servers()
	return err == nil && slices.ContainsFunc(servers, func(s raft.Server) bool { return redoubt.NodeID(s.ID) == n.o.ID })
}

// contacts are the addresses at which members may be found. Raft's
// configuration is known before the catalog is: a node that restarts applies
// its log only when a leader says how far it is committed.
func (n *Node) contacts() []string {
	out := slices.Clone(n.o.Join)
	for _, p := range n.o.Bootstrap {
		out = append(out, p.Addr)
	}
	for _, p := range n.catalog.Nodes() {
		out = append(out, p.Addr)
	}
	if servers, _, err := n.servers(); err == nil {
		for _, s := range servers {
			_, addr := netmux.Split(string(s.Address))
			out = append(out, addr)
		}
	}
	slices.Sort(out)
	return slices.DeleteFunc(slices.Compact(out), func(a string) bool { return a == n.o.Advertise })
}

func (n *Node) sleep(d time.Duration) { _ = uptime.Sleep(n.ctx, d) } // callers check n.ctx

// announce answers a node that says where it is. It speaks for itself only:
// the name is that of its certificate.
func (n *Node) announce(ctx context.Context, peer pki.Identity, body []byte) ([]byte, error) {
	c, err := catalog.DecodeAnnounce(body)
	if err != nil {
		return nil, err
	}
	if peer.Name != string(c.Node.ID) {
		return nil, fail("register node", string(c.Node.ID), fmt.Errorf("the request came with the certificate of %s: %w", peer, redoubt.ErrDenied), "a node's name must match the name in its certificate")
	}
	if err := n.free(ctx, c.Node); err != nil {
		return nil, err
	}
	if err := n.refuseOlderNewcomer(ctx, c.Node); err != nil {
		return nil, err
	}
	_, err = n.Propose(ctx, c)
	return nil, err
}

// free refuses a node the address at which another member answers under its own name.
func (n *Node) free(ctx context.Context, me catalog.NodeInfo) error {
	for _, m := range n.catalog.Nodes() {
		if m.ID == me.ID || m.Addr != me.Addr {
			continue
		}
		if _, err := n.greet(ctx, netmux.At(m.ID, m.Addr)); err == nil || errors.Is(err, redoubt.ErrNotFound) {
			return fail("register node", string(me.ID), fmt.Errorf("a node named %s is already running at %s: %w", m.ID, m.Addr, redoubt.ErrExists),
				"check that advertise in the node's configuration is the node's own address")
		}
	}
	return nil
}

// The answers to askIfKnown.
const (
	unknown  = 0
	member   = 1 // it has been here
	stranger = 2 // there is a cluster, and it is no part of it
)

// askIfKnown refuses to start a node without a log that the others know, or to
// found a cluster where there is one.
func (n *Node) askIfKnown() error {
	var wg sync.WaitGroup
	addrs := n.contacts()
	answers := make([]byte, len(addrs))
	for i, addr := range addrs {
		wg.Go(func() { answers[i] = n.askKnown(addr) })
	}
	wg.Wait()
	for i, a := range answers {
		switch {
		case a == member:
			return errWiped(n.o.ID, addrs[i])
		case a == stranger && len(n.o.Bootstrap) > 0:
			return errStranger(n.o.ID, addrs[i])
		}
	}
	return nil
}

// askKnown asks one node whether it knows this one; unknown, too, if it does not answer.
func (n *Node) askKnown(addr string) byte {
	ctx, cancel := context.WithTimeout(n.ctx, time.Second)
	defer cancel()
	if b, err := n.o.Pool.Call(ctx, addr, methodKnown, []byte(n.o.ID)); err == nil && len(b) == 1 {
		return b[0]
	}
	return unknown
}

func errWiped(id redoubt.NodeID, at string) error {
	return fail("start cluster node", string(id),
		fmt.Errorf("this node has no Raft log, but the node at %s lists it as a member: %w", at, redoubt.ErrExists),
		"check that data_dir is correct and mounted; if the directory is lost, give the node a new name and run: redoubt node replace "+string(id)+" NEW")
}

func errStranger(id redoubt.NodeID, at string) error {
	return fail("create the cluster on node", string(id),
		fmt.Errorf("the node at %s already belongs to a cluster: %w", at, redoubt.ErrInvalid),
		"to join that cluster, run `redoubt node add "+string(id)+"` on one of its nodes, and replace target.bootstrap with target.join on this node")
}

// known answers askIfKnown of another node.
func (n *Node) known(_ context.Context, id []byte) ([]byte, error) {
	if node, ok := n.catalog.Node(redoubt.NodeID(id)); ok && node.State != catalog.NodeInvited {
		return []byte{member}, nil
	}
	servers, _, err := n.servers()
	if err != nil || len(servers) == 0 || slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == string(id) }) {
		return []byte{unknown}, nil
	}
	return []byte{stranger}, nil
}

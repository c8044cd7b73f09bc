package cluster

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const (
	methodPropose = "cluster.propose"
	methodBarrier = "cluster.barrier"
	methodPing    = "cluster.ping"
	methodKnown   = "cluster.known"
	// methodAnnounce is for nodes that no leader talks to: they say where they are.
	methodAnnounce = "cluster.announce"
	// methodGreet is for nodes that want to know with whom they have to do.
	methodGreet = "cluster.greet"
)

// handle registers a method for the other nodes.
func (n *Node) handle(method string, f func(ctx context.Context, peer pki.Identity, body []byte) ([]byte, error)) {
	n.o.RPC.Handle(method, func(ctx context.Context, peer pki.Identity, body []byte) ([]byte, error) {
		if peer.Role != pki.RoleTarget {
			return nil, fail("serve "+method+" to", peer.String(), redoubt.ErrDenied, "only secondary nodes may make this call")
		}
		if n.ctx.Err() != nil {
			return nil, fail("serve", method, fmt.Errorf("the node is shutting down: %w", redoubt.ErrUnavailable), "")
		}
		return f(ctx, peer, body)
	})
}

// serve registers what the other nodes may call while Raft runs.
func (n *Node) serve() {
	handle := func(method string, f func(ctx context.Context, body []byte) ([]byte, error)) {
		n.handle(method, func(ctx context.Context, _ pki.Identity, body []byte) ([]byte, error) { return f(ctx, body) })
	}
	lead := func(ctx context.Context, do func(context.Context) (uint64, []byte, error)) ([]byte, error) {
		if !n.IsLeader() {
			return nil, fail("handle a request for the leader on node", string(n.o.ID), fmt.Errorf("this node is not the cluster's leader: %w", redoubt.ErrUnavailable), "")
		}
		index, out, err := do(ctx)
		if err != nil {
			return nil, err
		}
		return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(out)), index), out...), nil
	}
	command := func(method string, f func(ctx context.Context, caller redoubt.NodeID, body []byte) ([]byte, error)) {
		n.handle(method, func(ctx context.Context, peer pki.Identity, body []byte) ([]byte, error) {
			if err := n.Belongs(ctx, peer.Name); err != nil {
				return nil, err
			}
			return f(ctx, redoubt.NodeID(peer.Name), body)
		})
	}
	command(methodPropose, func(ctx context.Context, caller redoubt.NodeID, body []byte) ([]byte, error) {
		v, err := catalog.DecodeEnvelope(body)
		if err != nil {
			return nil, err // what this node cannot read must not reach the log
		}
		return lead(ctx, func(ctx context.Context) (uint64, []byte, error) {
			if err := n.vet(ctx, caller, v.Cmd); err != nil {
				return 0, nil, err
			}
			return n.applyHere(ctx, body)
		})
	})
	command(methodBarrier, func(ctx context.Context, _ redoubt.NodeID, _ []byte) ([]byte, error) {
		return lead(ctx, n.barrierHere)
	})
	handle(methodPing, func(_ context.Context, body []byte) ([]byte, error) { return n.pong(body), nil })
	handle(methodKnown, n.known)
	n.handle(methodAnnounce, n.announce)
}

package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/target/export"
)

// router finds the node that answers a request by the table in routes.go: it lets the
// handler of this node answer, asks another node, or refuses. It is a connect
// interceptor; what this node asks itself goes the same way through ask.
type router struct {
	source Source  // nil without the role
	target *Target // nil without the role
	relay  bool
	peers  *peers
}

var _ connect.Interceptor = (*router)(nil)

// WrapUnary is for calls with one request and one answer.
func (r *router) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return r.afterReplay(func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		method := path.Base(req.Spec().Procedure)
		out, err := r.elsewhere(ctx, method, req.Any())
		if out != nil || err != nil {
			return out, err
		}
		to := routeOf(method, req.Any())
		switch r.quorumUse(method, to, req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects) {
		case quorumRequired:
			err = withQuorum(ctx, r.target.Node, cmp.Or(to.op, "change group"), subject(req.Any()), func(ctx context.Context) (err error) {
				out, err = next(ctx, req)
				return err
			})
			return out, err
		case quorumOptional:
			ctx, _ = cluster.ReadOnly(ctx)
		}
		return next(ctx, req)
	})
}

// afterReplay repeats a call that did not find its object because this node has just started, and
// had not yet read its Raft log into the catalog.
func (r *router) afterReplay(call connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		replaying := r.target != nil && r.target.Node.Catalog().Index() < r.target.Node.LogEndAtStart()
		out, err := call(ctx, req)
		if !replaying || !errors.Is(err, redoubt.ErrNotFound) {
			return out, err
		}
		reading, _ := cluster.ReadOnly(ctx)
		if err := r.target.Node.Barrier(reading); err != nil {
			return nil, err
		}
		return call(ctx, req)
	}
}

// WrapStreamingHandler is for calls that are answered by a stream. They are refused when
// the request is read, and never forwarded.
func (r *router) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		ctx, _ = cluster.ReadOnly(ctx) // Streams only read, so none waits for a quorum.
		return next(ctx, &routedConn{conn, r})
	}
}

// WrapStreamingClient does nothing: this is for handlers.
func (r *router) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type routedConn struct {
	connect.StreamingHandlerConn
	r *router
}

func (c *routedConn) Receive(request any) error {
	if err := c.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	method := path.Base(c.Spec().Procedure)
	return routeOf(method, request).by.refuse(c.r, routeOf(method, request).op, request)
}

// elsewhere returns the answer of the node that has to give it, nil if that is this one.
func (r *router) elsewhere(ctx context.Context, method string, request any) (connect.AnyResponse, error) {
	to := routeOf(method, request)
	if err := to.by.refuse(r, to.op, request); err != nil || to.forward == nil {
		return nil, err
	}
	return to.forward(ctx, r, request)
}

// protects reports whether the group's disks are protected on this host.
func (r *router) protects(group string) bool {
	return protectedHere(r.source, redoubt.GroupID(group)) != nil
}

// ask has a request of this node itself answered as one of an operator would be. here is
// its handler for method.
func ask[Q, A any](ctx context.Context, r *router, method string, request *Q, here func(context.Context, *Q) (*A, error)) (*A, error) {
	out, err := r.elsewhere(ctx, method, request)
	if err != nil {
		return nil, err
	}
	if out != nil {
		return out.Any().(*A), nil
	}
	return here(ctx, request)
}

// refuse returns the refusal of a node that does not have the role.
func (by role) refuse(r *router, op string, request any) error {
	if by.has == nil || by.has(r, request) {
		return nil
	}
	is := by.is
	if is == nil {
		is = redoubt.ErrState
	}
	return &redoubt.Error{Op: op, Object: subject(request), Err: fmt.Errorf("%s: %w", by.why, is), Hint: by.hint}
}

// subject is what a request is about.
func subject(request any) string {
	switch r := request.(type) {
	case interface{ GetGroup() string }:
		return r.GetGroup()
	case interface{ GetName() string }:
		return r.GetName()
	case interface{ GetOld() string }:
		return r.GetOld()
	case interface{ GetId() string }:
		return r.GetId()
	case interface{ GetNode() string }:
		return r.GetNode()
	}
	return ""
}

// forward asks another node if that is the right one for a request; without an answer
// and an error it is this node.
type forward func(ctx context.Context, r *router, request any) (connect.AnyResponse, error)

// call is a method of the schema's client.
type call[Q, A any] func(c client, ctx context.Context, request Q) (*A, error)

// to forwards a request to the node that find returns a client of, if it returns one.
func to[Q, A any](there call[Q, A], find func(ctx context.Context, r *router, request Q) (*admin.Client, error)) forward {
	return func(ctx context.Context, r *router, request any) (connect.AnyResponse, error) {
		q := request.(Q)
		c, err := find(ctx, r, q)
		if c == nil || err != nil {
			return nil, err
		}
		defer c.Close()
		a, err := there(c, ctx, q)
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(a), nil
	}
}

// toNode forwards to the node that the request names.
func toNode[Q interface{ GetNode() string }, A any](there call[Q, A]) forward {
	return to(there, func(ctx context.Context, r *router, request Q) (*admin.Client, error) {
		return r.peers.node(ctx, redoubt.NodeID(request.GetNode()))
	})
}

// toWriter forwards to the master target that has the group's production.
func toWriter[Q interface{ GetGroup() string }, A any](there call[Q, A]) forward {
	return to(there, func(ctx context.Context, r *router, request Q) (*admin.Client, error) {
		return r.peers.writer(ctx, redoubt.GroupID(request.GetGroup()))
	})
}

// toTest forwards to the node whose test failover the request names.
func toTest(ctx context.Context, r *router, request *adminv1.CleanupTestRequest) (*admin.Client, error) {
	at, _ := export.TestNode(request.GetId())
	return r.peers.node(ctx, at)
}

// toSource forwards to the host that protects the group, unless that is this one.
func toSource(ctx context.Context, r *router, request *adminv1.VerifyRequest) (*admin.Client, error) {
	if r.protects(request.GetGroup()) {
		return nil, nil
	}
	return r.peers.source(ctx, redoubt.GroupID(request.GetGroup()))
}

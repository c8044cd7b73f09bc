package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/target/export"
)

// router finds the node that answers a request by the table in package calls: it lets the
// handler of this node answer, asks another node, or refuses. It is a connect
// interceptor; what this node asks itself goes the same way through ask.
type router struct {
	source  Source  // nil without the role
	target  *Target // nil without the role
	relay   bool
	peers   *peers
	started time.Time

	requireConsent func(ctx context.Context, method string, request any) error
	protectAgain   func(context.Context, *adminv1.CreateGroupRequest) (*adminv1.CreateGroupResponse, error)
}

var _ connect.Interceptor = (*router)(nil)

// WrapUnary is for calls with one request and one answer.
func (r *router) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return r.afterReplay(func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		method := path.Base(req.Spec().Procedure)
		if create, _ := req.Any().(*adminv1.CreateGroupRequest); create.GetAgain() && r.target != nil { // Both sides take part.
			out, err := r.protectAgain(ctx, create)
			if err != nil {
				return nil, err
			}
			return connect.NewResponse(out), nil
		}
		out, err := r.elsewhere(ctx, method, req.Any())
		if out != nil || err != nil {
			return out, err
		}
		call := calls.Named(method).For(req.Any())
		switch {
		case r.target == nil:
		case call.Quorum == calls.QuorumRequired:
			err = withQuorum(ctx, r.target.Node, cmp.Or(call.Op, "change group"), subject(req.Any()), func(ctx context.Context) (err error) {
				if err = r.awaitSetup(ctx); err == nil {
					out, err = next(ctx, req)
				}
				return err
			})
			return out, err
		case call.Quorum == calls.QuorumOptional:
			diagnose, _ := req.Any().(*adminv1.DiagnoseRequest)
			if !call.By.Everyone() || diagnose.GetChecklist() { // Status and doctor must answer at once.
				if err := r.awaitSetup(ctx); err != nil {
					return nil, err
				}
			}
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
		return next(ctx, &routedConn{conn, func(method string, request any) error {
			return r.accept(ctx, calls.Named(method).For(request), request)
		}})
	}
}

// WrapStreamingClient does nothing: this is for handlers.
func (r *router) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type routedConn struct {
	connect.StreamingHandlerConn
	accept func(method string, request any) error
}

func (c *routedConn) Receive(request any) error {
	if err := c.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	return c.accept(path.Base(c.Spec().Procedure), request)
}

// elsewhere returns the answer of the node that has to give it, nil if that is this one.
func (r *router) elsewhere(ctx context.Context, method string, request any) (connect.AnyResponse, error) {
	call := calls.Named(method).For(request)
	if err := r.accept(ctx, call, request); err != nil {
		return nil, err
	}
	c, err := r.destination(ctx, call.Forward.To, request)
	if c == nil || err != nil {
		return nil, err
	}
	defer c.Close()
	return call.Forward.Send(ctx, c, request)
}

// accept refuses a request for which this daemon has no role, or which its caller may not make here.
func (r *router) accept(ctx context.Context, call calls.Call, request any) error {
	err := call.Accept(func(role calls.Role) bool {
		switch role {
		case calls.Node:
			return r.target != nil
		case calls.Host:
			return r.source != nil
		case calls.Relay:
			return r.relay
		case calls.GroupHost:
			return r.protects(groupOf(request))
		case calls.BranchNode:
			return r.target != nil && export.IsUnstored(request.(*adminv1.StreamBranchRequest).GetId())
		}
		return false
	}, subject(request))
	if err != nil {
		return err
	}
	return r.checkCaller(ctx, call, request)
}

// destination returns a client of the daemon that must answer a request, or nil if that is this one.
func (r *router) destination(ctx context.Context, to calls.Destination, request any) (*admin.Client, error) {
	group := redoubt.GroupID(groupOf(request))
	switch to {
	case calls.ToNamedNode:
		name := request.(interface{ GetNode() string }).GetNode()
		if r.target != nil && name != r.peers.self && r.target.wasRemoved(name) {
			return nil, &redoubt.Error{Op: "use node", Object: name, Err: fmt.Errorf("the node was removed from the site: %w", redoubt.ErrNotFound), Hint: "run `redoubt node list` to see the nodes"}
		}
		return r.peers.node(ctx, redoubt.NodeID(name))
	case calls.ToNamedHost:
		return r.namedHost(ctx, request.(proto.Message))
	case calls.ToWriter:
		return r.peers.writer(ctx, group)
	case calls.ToProduction:
		if meansProduction(r.source, r.target, group) {
			return r.peers.writer(ctx, group)
		}
	case calls.ToOwner:
		if len(admin.ForwardedBy(ctx)) == 0 { // It is forwarded only once.
			g, _ := r.target.Node.Catalog().Group(group)
			return r.peers.node(ctx, g.Owner)
		}
	case calls.ToTestNode:
		at, _ := export.TestNode(request.(*adminv1.CleanupTestRequest).GetId())
		return r.peers.node(ctx, at)
	case calls.ToExportNode:
		if at, test := export.TestNode(request.(*adminv1.StartMachineRequest).GetExport()); test {
			return r.peers.node(ctx, at)
		}
		return r.peers.writer(ctx, group)
	case calls.ToFailoverNode:
		if kind := request.(*adminv1.CheckFailoverRequest).GetKind(); kind == catalog.JobFailback.String() || kind == rollbackKind {
			return r.peers.writer(ctx, group)
		}
		return r.destination(ctx, calls.ToNamedNode, request)
	case calls.ToGroupHost:
		if !r.protects(string(group)) {
			return r.peers.source(ctx, group)
		}
	case calls.ToWritingHost:
		if r.target != nil && !r.protects(string(group)) {
			return r.peers.writingSource(ctx, group)
		}
	}
	return nil, nil
}

// meansProduction reports whether a request for a group's disks concerns those at the secondary site.
// A daemon that is also a host may protect a group of the same name with another site.
func meansProduction(host Source, node *Target, id redoubt.GroupID) bool {
	if node == nil || host == nil {
		return node != nil
	}
	known, ok := node.Node.Catalog().Group(id)
	own := protectedHere(host, id)
	return ok && known.Moved() && (own == nil || own.Status().UUID == known.UUID)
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
	if err := r.requireConsent(ctx, method, request); err != nil {
		return nil, err
	}
	return here(ctx, request)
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

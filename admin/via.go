package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// viaHeader names the nodes that have forwarded a call, the first one first.
const viaHeader = "Redoubt-Via"

// maxVia is the most nodes that forward one call: to the node that exports the
// group, and from there to its source. The rest is room.
const maxVia = 8

type viaKey struct{}

// ForwardedBy returns the nodes that have forwarded the call of ctx.
func ForwardedBy(ctx context.Context) []string {
	v, _ := ctx.Value(viaKey{}).([]string)
	return v
}

// Forward returns a client of the node at target for what node was asked for in
// ctx and another one must answer. It refuses with redoubt.ErrState what node has
// forwarded before: an address that leads to another node than it did would let
// the call go round without end. Otherwise it is Dial.
func Forward(ctx context.Context, node, target string, dial func(string) (*Client, error)) (*Client, error) {
	via := ForwardedBy(ctx)
	if slices.Contains(via, node) || len(via) >= maxVia {
		return nil, &redoubt.Error{Op: "forward the request to", Object: target,
			Err:  fmt.Errorf("forwarding loop: the request has already passed through %s: %w", strings.Join(via, ", "), redoubt.ErrState),
			Hint: "a node's registered address leads to a different node: compare `redoubt node list` with the advertise settings of the nodes and hosts, and check name resolution"}
	}
	c, err := dial(target)
	if err == nil {
		c.via, c.asker = strings.Join(append(slices.Clone(via), node), ","), askerAt(ctx, node)
	}
	return c, err
}

// withVia returns ctx with what the header says.
func withVia(ctx context.Context, h http.Header) context.Context {
	ctx = withAccepted(withAsker(ctx, h), h)
	if v := h.Get(viaHeader); v != "" {
		return context.WithValue(ctx, viaKey{}, strings.SplitN(v, ",", maxVia))
	}
	return ctx
}

// outgoing names the forwarding nodes, who asked them, and what the caller accepts, in each call of a
// client. It translates the errors of calls without a stream.
type outgoing struct{ c *Client }

func (o outgoing) name(ctx context.Context, h http.Header) {
	if o.c.via != "" {
		h.Set(viaHeader, o.c.via)
	}
	if o.c.asker != "" {
		h.Set(askerHeader, o.c.asker)
	}
	sendAccepted(ctx, h)
}

// WrapUnary is for calls with one request and one answer.
func (o outgoing) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		o.name(ctx, req.Header())
		resp, err := next(ctx, req)
		if err != nil {
			return nil, FromConnect(o.c.target, req.Spec().Procedure, err)
		}
		noteEffect(ctx, req, resp)
		return resp, nil
	}
}

// WrapStreamingClient is for calls that are answered by a stream.
func (o outgoing) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		o.name(ctx, conn.RequestHeader())
		return conn
	}
}

// WrapStreamingHandler does nothing: this is for clients.
func (o outgoing) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// askerHeader names who has asked the first of the nodes that forward a call.
const askerHeader = "Redoubt-Asker"

// maxAsker bounds it, in bytes: two names with what stands between them.
const maxAsker = 256

type askerKey struct{}

// Asker says who wants what a call asks for, such as "operator/alice", for records of
// it: with a forwarded call the caller of the first node. Rights come
// from Peer alone. It is empty without a caller.
func Asker(ctx context.Context) string {
	if who, ok := ctx.Value(askerKey{}).(string); ok {
		return who
	}
	if p, ok := PeerFrom(ctx); ok {
		return p.String()
	}
	return ""
}

// withAsker returns ctx with what the header says, if a node sent it.
func withAsker(ctx context.Context, h http.Header) context.Context {
	p, _ := PeerFrom(ctx)
	if who := h.Get(askerHeader); p.Role == pki.RoleTarget && who != "" && len(who) <= maxAsker {
		return context.WithValue(ctx, askerKey{}, who)
	}
	return ctx
}

// askerAt is Asker for another node: "uid 0" is another person there.
func askerAt(ctx context.Context, node string) string {
	who := Asker(ctx)
	if p, _ := PeerFrom(ctx); p.Local {
		who += " at " + node
	}
	return who
}

// OnBehalfOf returns a context for calls that a node makes by itself, such as the steps of a
// recovery plan. Asker returns who, also at a node that the call is forwarded to. It grants no rights.
func OnBehalfOf(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, askerKey{}, redoubt.Clip(who, maxAsker))
}

package blockdev

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
)

// Gateway is an NBD address for disks that move between nodes. Every node has one for the same disks.
//
// The gateway owns its clients' connections. It performs the handshake itself, with the exports that
// the serving node describes, so it recognises local programs and kernel devices as a Server does.
// Then it follows its Route. If the disks are on this node, it lends the socket to their Server, and
// costs nothing (lend.go). Otherwise it forwards the requests to the gateway of the serving node,
// which lends that connection to the Server in the same way (forward.go, gatewaypeer.go). When the
// route changes, the requests without a reply are put back in front of the socket's input, and
// whatever serves the client next reads them again.
//
// Three rules make that safe:
//
//   - A Server accepts a client only in the export generation of the client's handshake.
//   - A Server runs requests only while its own node's route names it, and only for gateways whose
//     route has the same epoch.
//   - A Server ends a client's earlier connection before it accepts the next, and a gateway sends
//     nothing until it is accepted. A delayed write therefore never follows its repetition.
//
// All methods may be called concurrently.
type Gateway struct {
	o       GatewayOptions
	front   *Server // accepts clients; its exports have no volumes
	id      string  // differs after a restart
	clients atomic.Uint64

	ctx    context.Context // ends with Stop
	cancel context.CancelFunc

	mu    sync.Mutex
	route *route
	copy  *copyOffer // nil unless copies are offered
}

// GatewayOptions configures a Gateway.
type GatewayOptions struct {
	// Name identifies the disks, and is the same on all nodes.
	Name string
	// Node is this node. It appears in the names of its clients.
	Node redoubt.NodeID
	// Dial connects to another node, which passes the connection to ServeGatewayPeer.
	Dial func(ctx context.Context, node redoubt.NodeID) (net.Conn, error)
	// Guests and Unidentified are as in ServerOptions.
	Guests, Unidentified string
	// Flush makes the users on this node write out their caches; see Gateway.Flush. It may be nil.
	Flush  func(context.Context, []Users) (release func(), unflushed []string)
	Logger *slog.Logger
}

// Route tells a Gateway where the disks are. With neither Server nor Node, clients wait.
type Route struct {
	// Epoch grows whenever the disks change nodes.
	Epoch redoubt.Epoch
	// Since is the last epoch that is known to have begun a new export generation. When it grows,
	// all clients are disconnected, even if no node can be reached. A lower value is ignored.
	Since  redoubt.Epoch
	Server *Server        // serves the disks on this node
	Node   redoubt.NodeID // the other node that serves them
}

// route is a Route with its lifetime.
type route struct {
	Route
	ctx           context.Context // ends when the route is replaced, and with generation
	generation    context.Context // ends when Since grows, and with the gateway
	end           context.CancelFunc
	endGeneration context.CancelFunc
}

// NewGateway returns a gateway without listeners.
func NewGateway(o GatewayOptions, r Route) *Gateway {
	g := &Gateway{o: o, id: rand.Text(), front: NewServer(ServerOptions{Logger: o.Logger, Guests: o.Guests, Unidentified: o.Unidentified})}
	g.front.gateway = g
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.SetRoute(r)
	return g
}

// SetRoute redirects all clients, and does not wait for them. After Server.AwaitIdle, a server that
// the route no longer names runs no more requests.
func (g *Gateway) SetRoute(r Route) {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := &route{Route: r}
	if old := g.route; old != nil {
		next.Since = max(r.Since, old.Since)
		switch {
		case next.Route == old.Route:
			return
		case next.Since == old.Since:
			next.generation, next.endGeneration = old.generation, old.endGeneration
		default:
			old.endGeneration()
		}
		old.end()
	}
	if next.generation == nil {
		next.generation, next.endGeneration = context.WithCancel(g.ctx)
	}
	next.ctx, next.end = context.WithCancel(next.generation)
	g.route = next
}

func (g *Gateway) currentRoute() *route {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.route
}

// Serve is like Server.Serve.
func (g *Gateway) Serve(l net.Listener) error { return g.front.Serve(l) }

// ServeInEpoch starts to serve a client that must not follow the disks. When the epoch ends, its
// connection is closed, and the requests that have not run get no reply.
func (g *Gateway) ServeInEpoch(nc net.Conn, epoch redoubt.Epoch) {
	g.front.start(nc, &lobby{lastEpoch: epoch})
}

// Clients returns the number of connections to an export on this node's address, wherever they are served.
func (g *Gateway) Clients(export string) int { return g.front.Clients(export) }

// Refusing is like Server.Refusing. It knows the exports as the latest client has found them.
func (g *Gateway) Refusing() map[string]string { return g.front.Refusing(FromContainer) }

// Readmit is like Server.Readmit, for the clients on this node.
func (g *Gateway) Readmit(ctx context.Context) (changed bool, err error) {
	if _, err := g.refreshExports(ctx); err != nil {
		return false, err
	}
	return g.front.Readmit()
}

// Stop begins to disconnect all clients, at a request boundary if possible.
func (g *Gateway) Stop() { g.cancel() }

// Close calls Stop, waits until the clients are disconnected, and closes the listeners.
func (g *Gateway) Close() error {
	g.Stop()
	g.front.AwaitIdle()
	return g.front.Close()
}

// follow calls try with the current route until it reports true, or until ctx or the gateway ends.
// The context that try gets also ends with the route. Attempts on the same route are spaced out.
func (g *Gateway) follow(ctx context.Context, try func(context.Context, *route) (done bool)) {
	for done := false; !done && ctx.Err() == nil && g.ctx.Err() == nil; {
		r := g.currentRoute()
		both, cancel := context.WithCancel(r.ctx)
		stop := context.AfterFunc(ctx, cancel)
		delay := backoff.Delay{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
		for !done && both.Err() == nil {
			if done = try(both, r); !done {
				_ = delay.Wait(both) // the loop checks the context
			}
		}
		stop()
		cancel()
	}
}

var errNotServed = fmt.Errorf("the disks are not open on this node: %w", redoubt.ErrUnavailable)

// serve is conn.run for a client of the gateway.
func (g *Gateway) serve(c *conn) {
	generation, err := g.refreshExports(c.ctx)
	if err != nil {
		c.complain("cannot serve an NBD client, because the disks are unavailable", "err", err,
			"hint", "run redoubt status")
		return
	}
	defer context.AfterFunc(generation, func() { time.AfterFunc(eraPatience, c.giveUp) })()
	if !c.greet() {
		return
	}
	g.front.joined(c)
	s := &session{Conn: c.raw, ctx: c.ctx, alwaysFUA: c.alwaysFUA, terms: terms{
		Export: c.export.Name, Era: c.export.Era, Structured: c.structured, Allocation: c.allocation, Gateway: g.id, Client: g.clients.Add(1), Claim: c.claim}}
	if c.isCopy() {
		err = g.serveCopy(c.copy, s)
	} else {
		err = g.carry(generation, s, c.lobby.lastEpoch)
	}
	if !left(err) {
		c.complain("NBD connection closed", "export", s.Export, "err", err, "hint", redoubt.Hint(err))
	}
	c.goodbye = s.goodbye
}

// refreshExports gives the front server the exports of the serving node, and returns their lifetime.
func (g *Gateway) refreshExports(ctx context.Context) (generation context.Context, err error) {
	ctx, cancel := context.WithTimeout(ctx, g.front.o.HandshakeTimeout)
	defer cancel()
	err = errNotServed
	g.follow(ctx, func(ctx context.Context, r *route) bool {
		var a peerReply
		switch offer := g.currentOffer(); {
		case r.Server != nil:
			a.Exports = r.Server.describeExports()
		case offer != nil:
			a.Exports = offer.Server.describeExports()
		case r.Node == "":
			return false
		default:
			if a, err = g.ask(ctx, r.Node, peerRequest{Op: opDescribe, Epoch: r.Epoch}); err != nil {
				return false
			}
		}
		g.front.mu.Lock()
		defer g.front.mu.Unlock()
		if err = ctx.Err(); err != nil { // another client may have stored newer exports
			return false
		}
		clear(g.front.exports)
		for _, e := range a.Exports {
			g.front.exports[e.Name] = Export{Name: e.Name, Description: e.Description, Era: e.Era, described: e.diskInfo, writers: e.Writers}
		}
		generation = r.generation
		return true
	})
	return generation, err
}

// hangUpCheck is how long a client's requests are kept for unavailable disks after the client has
// closed its socket.
const hangUpCheck = 2 * time.Second

// carry serves a client wherever the disks are, and returns why its connection has ended.
func (g *Gateway) carry(generation context.Context, s *session, lastEpoch redoubt.Epoch) (err error) {
	s.lastServed = time.Now()
	g.follow(s.ctx, func(ctx context.Context, r *route) bool {
		switch {
		case generation.Err() != nil:
			err = s.generationEnded()
		case lastEpoch != 0 && r.Epoch > lastEpoch:
			err = net.ErrClosed
		case time.Since(s.lastServed) > hangUpCheck && hungUp(s.Conn):
			err = errLeft
		case r.Server != nil:
			if err = r.Server.borrow(ctx, s, nil); err == nil {
				err = s.sendUnsent()
			}
		case r.Node != "":
			err = g.forward(ctx, r, s)
		}
		return err != nil
	})
	if err == nil {
		return net.ErrClosed
	}
	return err
}

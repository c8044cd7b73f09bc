package trunk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/ship"
)

// GatewayOptions connect a Gateway to its node. The functions are called concurrently.
type GatewayOptions struct {
	Dial func(ctx context.Context, addr string) (net.Conn, error) // reaches the ship.Receiver of a node
	Self string                                                   // this node's address; it redirects to a group's owner
	// Ready says why relays should go to another node, if they should.
	Ready func() error
	// SharesLink reports whether a host is under a limit; then Borrow answers its Share.
	SharesLink func(host string) bool
	Borrow     func(ctx context.Context, relay, host string, question []byte) ([]byte, error)

	FS     vfs.FS
	Dir    string       // for the rings alone: it is removed at the start
	Room   func() int64 // bytes that all rings together may have
	Logger *slog.Logger
}

// Gateway is a node's end of the trunks of any number of relays. Its methods may be called
// concurrently.
type Gateway struct {
	o           GatewayOptions
	ctx         context.Context
	cancel      context.CancelFunc
	acceptor    netmux.Acceptor
	causes      complaint.Causes
	compressors sync.Pool
	lanes       atomic.Int64 // of all relays

	mu     sync.Mutex
	relays map[pki.Identity]*relayState
	left   signal // a relay has disconnected
}

// relayState is what the gateway keeps for a relay between connections.
type relayState struct {
	in     *inbound // nil while it is away
	ring   *ring    // belongs to in
	expiry *time.Timer
	failed time.Time // when the last ring did
}

const (
	// keepRing is how long a ring waits for its relay.
	keepRing = 24 * time.Hour
	// If two rings fail within retryRing, the next connection has none.
	retryRing = 10 * time.Minute
)

// NewGateway returns one that does nothing until Serve.
func NewGateway(o GatewayOptions) *Gateway {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if err := o.FS.RemoveAll(o.Dir); err != nil {
		o.Logger.Warn("cannot delete the old relay deduplication cache", "err", err)
	}
	g := &Gateway{o: o, relays: map[pki.Identity]*relayState{}}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.compressors.New = func() any { return ship.NewCompressor(ship.CodecZstd) }
	return g
}

// Serve accepts relays until l or the gateway is closed.
func (g *Gateway) Serve(l net.Listener) error {
	return g.acceptor.Serve("accept connections from relays", l, func(conn net.Conn, peer pki.Identity) {
		if err := newInbound(g, conn, peer).run(); g.ctx.Err() == nil && !errors.Is(err, io.EOF) {
			g.causes.Warn(g.o.Logger, time.Now(), peer.String(), "a relay's connection to this node failed", "relay", peer.Name, "err", err, "hint", redoubt.Hint(err))
		}
	})
}

// Close ends all trunks and deliveries, and removes the rings.
func (g *Gateway) Close() error {
	g.acceptor.Close()
	g.cancel()
	g.acceptor.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range g.relays {
		b.expiry.Stop()
		b.ring.remove()
	}
	return nil
}

// enter ends the relay's earlier connection, and gives this one its ring: a new one unless
// the relay knows the old one.
func (g *Gateway) enter(in *inbound, known ringState) error {
	return g.left.await(in.ctx, &g.mu, func() bool {
		b := g.relays[in.peer]
		switch {
		case b == nil:
			b = &relayState{ring: &ring{}}
			b.expiry = time.AfterFunc(keepRing, func() { g.expire(in.peer) })
			g.relays[in.peer] = b
		case b.in != nil:
			b.in.cancel(errors.New("a new connection from the same relay has replaced this one"))
			return false
		}
		if r := b.ring; r.ID != known.ID || r.Slots == 0 || !r.failed.IsZero() || g.ringTooLarge(r) {
			g.renew(b)
		}
		b.in, in.ring = in, b.ring
		return true
	})
}

// ringTooLarge reports whether the disk has filled so much that a ring must make way.
func (g *Gateway) ringTooLarge(r *ring) bool { return int64(r.Slots)*blockSize > 4*g.o.Room() }

// renew gives a relay an empty ring, with half of the room that the others leave.
func (g *Gateway) renew(b *relayState) {
	b.ring.remove()
	room := g.o.Room()
	for _, other := range g.relays {
		if other != b && (other.in != nil || other.ring.file != nil) {
			room -= int64(other.ring.Slots) * blockSize
		}
	}
	if failed := b.ring.failed; !failed.IsZero() {
		if failed.Sub(b.failed) < retryRing {
			room = 0
		}
		b.failed = failed
	}
	b.ring = newRing(g.o.FS, g.o.Dir, room/2)
}

func (g *Gateway) leave(in *inbound) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := g.relays[in.peer]
	b.in = nil
	b.expiry.Reset(keepRing)
	g.left.raise()
}

func (g *Gateway) expire(relay pki.Identity) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if b := g.relays[relay]; b != nil && b.in == nil {
		b.ring.remove()
		delete(g.relays, relay)
	}
}

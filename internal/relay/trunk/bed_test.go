package trunk

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bed is a trunk and two nodes on loopback. The second owns all groups, and checks seals: so
// what it commits has the content that was sent.
type bed struct {
	*testing.T
	ctx    context.Context
	rng    *rand.Rand
	ca     string
	nodes  []*node
	trunk  *Trunk
	groups sync.Map
}

type node struct {
	*Gateway
	b       *bed
	addr    string
	fs      *vfs.Mem
	unready atomic.Bool
	ring    atomic.Int64
}

// newBed gives rings that many bytes.
func newBed(t *testing.T, ring int64, o Options) *bed {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	b := &bed{T: t, ctx: ctx, rng: seeded.Rand(t), ca: filepath.Join(t.TempDir(), "ca")}
	b.must(pki.InitCA(b.ca, "test", time.Hour))
	b.nodes = []*node{b.newNode("t1", ring), b.newNode("t2", ring)}
	b.nodes[1].unready.Store(true)
	o.Dial, o.Silence = dialer(netmux.ProtoTrunk, b.cred(pki.RoleRelay, "relay")), time.Minute
	o.Targets = func() []string { return []string{b.nodes[1].addr, b.nodes[0].addr} }
	b.trunk = New(o)
	var wg sync.WaitGroup
	wg.Go(func() { b.trunk.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	return b
}

func dialer(proto string, c *pki.Credentials) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) { return netmux.Dial(ctx, addr, proto, c) }
}

func (b *bed) newNode(name string, ring int64) *node {
	cred := b.cred(pki.RoleTarget, name)
	mux, err := netmux.Listen("127.0.0.1:0", cred, slog.New(slog.DiscardHandler))
	b.must(err)
	n := &node{b: b, addr: mux.Addr().String(), fs: vfs.NewMem()}
	n.ring.Store(ring)
	n.Gateway = NewGateway(GatewayOptions{
		Dial: dialer(netmux.ProtoShip, cred), Self: n.addr, SharesLink: func(string) bool { return false },
		FS: n.fs, Dir: "/rings", Room: func() int64 { return 2 * n.ring.Load() },
		Ready: func() error {
			if n.unready.Load() {
				return redoubt.ErrUnavailable
			}
			return nil
		},
	})
	r := ship.NewReceiver(ship.ReceiverOptions{Sink: n, Credentials: cred, PeerTimeout: time.Minute})
	go r.Serve(mux.Listener(netmux.ProtoShip))
	go n.Serve(mux.Listener(netmux.ProtoTrunk))
	b.Cleanup(func() { n.Close(); r.Close(); mux.Close() })
	return n
}

func (b *bed) cred(role pki.Role, name string) *pki.Credentials {
	dir := filepath.Join(b.TempDir(), name)
	b.must(pki.Issue(b.ca, dir, pki.Identity{Role: role, Name: name}, nil, time.Hour))
	c, err := pki.Load(dir)
	b.must(err)
	return c
}

func (b *bed) must(err error) {
	if b.Helper(); err != nil {
		b.Fatal(err)
	}
}

func (b *bed) until(what string, holds func() bool) {
	for b.Helper(); !holds(); time.Sleep(2 * time.Millisecond) {
		if b.ctx.Err() != nil {
			b.Fatalf("waited in vain for %s: %+v", what, b.trunk.Status())
		}
	}
}

// cost returns the bytes that the trunk sends during fn.
func (b *bed) cost(fn func()) int {
	before := b.trunk.Status().Sent
	fn()
	return int(b.trunk.Status().Sent - before)
}

func noise(rng *rand.Rand, n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rng.Uint32())
	}
	return p
}

func (n *node) Hello(_ context.Context, _ pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	v, ok := n.b.groups.Load(h.Group)
	if owner := n.b.nodes[1]; n != owner {
		return ship.Welcome{Redirect: owner.addr}, nil, nil
	} else if !ok {
		return ship.Welcome{}, nil, redoubt.ErrFenced
	}
	g := v.(*group)
	return ship.Welcome{Epoch: 1, Writer: "source/" + h.Source, Committed: redoubt.Position{Epoch: 1, LSN: g.safe()}}, g, nil
}

// group is a source, and its stream at the owner.
type group struct {
	ship.Stream
	b         *bed
	route     Route
	sealer    *ship.Sealer
	lane      *Lane
	head      redoubt.LSN
	terms     atomic.Pointer[Terms]
	stuck     sync.Mutex // while it is held the owner takes nothing
	committed atomic.Uint64
	link      atomic.Value // of the last delta, as a string
}

func (g *group) Heartbeat(redoubt.LSN, int64, int64) {}
func (g *group) Close()                              {}
func (g *group) safe() redoubt.LSN                   { return redoubt.LSN(g.committed.Load()) }

func (g *group) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	g.stuck.Lock()
	defer g.stuck.Unlock()
	g.link.Store(string(d.AppendLink(nil)))
	g.committed.CompareAndSwap(uint64(d.First-1), uint64(d.Last))
	done(redoubt.Position{Epoch: 1, LSN: g.safe()}, nil)
}

func (b *bed) group(host string, name redoubt.GroupID) *group {
	h := ship.Hello{Group: name, UUID: "u", Source: host, Epoch: 1, Disks: []redoubt.Disk{{ID: 1, Name: "a", Size: 1 << 40}}}
	w, sealer, err := ship.NewWarrant(b.cred(pki.RoleSource, host), h, 1, 1)
	b.must(err)
	g := &group{b: b, sealer: sealer}
	g.terms.Store(&Terms{})
	g.route = Route{Host: host, Group: name, Warrant: w.Encoded(), Terms: func() Terms { return *g.terms.Load() }}
	b.groups.Store(name, g)
	g.open()
	return g
}

func (g *group) open() {
	g.b.until("a lane", func() bool {
		g.lane, _ = g.b.trunk.Open(g.b.ctx, g.route)
		return g.lane != nil
	})
}

// seal returns the next delta, which writes data.
func (g *group) seal(data []byte) (delta, seal []byte) {
	build := ship.NewBuilder(g.route.Group, 1, ship.NewCompressor(ship.CodecS2))
	for p := range slices.Chunk(data, 128<<10) {
		g.head++
		g.b.must(build.Add(&redoubt.Write{LSN: g.head, Time: time.Now().UnixNano(), Kind: redoubt.KindWrite, Disk: 1,
			Extent: redoubt.Extent{Off: uint64(g.head) << 20, Len: uint64(len(p))}, Data: p, CRC: redoubt.Checksum(p)}))
	}
	d, err := build.Finish()
	g.b.must(err)
	seal, err = g.sealer.Seal(d)
	g.b.must(err)
	return d.Encoded(), seal
}

// deliver sends a delta, as often as lanes break, until it is committed.
func (g *group) deliver(delta, seal []byte) {
	for ; ; g.open() {
		_ = g.lane.Send(g.b.ctx, delta, seal)
		if g.b.until("a commit", func() bool { return g.safe() == g.head || g.lane.Err() != nil }); g.safe() == g.head {
			return
		}
	}
}

// write delivers data, and returns what that has cost.
func (g *group) write(data []byte) int { return g.b.cost(func() { g.deliver(g.seal(data)) }) }

// flood sends one delta again and again, until the lane ends.
func (g *group) flood(data []byte) {
	delta, seal := g.seal(data)
	go func(l *Lane) {
		for l.Send(g.b.ctx, delta, seal) == nil {
		}
	}(g.lane)
}

// hangUp breaks the connection, and with it the history of zstd.
func (g *group) hangUp() {
	g.lane.s.conn.Close()
	<-g.lane.Done()
}

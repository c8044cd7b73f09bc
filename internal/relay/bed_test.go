package relay

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	room      = 2 << 20
	writeSize = 16 << 10 // two make a file
)

// bed is a relay and one node on loopback. The link is down at first. The node's Receiver checks
// seals, so what it commits is what the host has made.
type bed struct {
	*testing.T
	ctx    context.Context
	ca     string
	port   *netmux.Mux
	trunk  *trunk.Trunk
	linked atomic.Bool
	groups sync.Map

	fs    *vfs.Mem
	free  atomic.Uint64 // as the file system says
	ahead atomic.Int64  // the relay's clock is
	relay *Relay
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	b := &bed{T: t, ctx: ctx, ca: filepath.Join(t.TempDir(), "ca"), fs: vfs.NewMem()}
	b.free.Store(1 << 30)
	b.must(pki.InitCA(b.ca, "test", time.Hour))
	cred, node := b.cred(pki.RoleRelay, "r1"), b.serveNode()
	b.port = b.listen(cred)
	b.trunk = trunk.New(trunk.Options{Targets: func() []string { return []string{node} }, Silence: time.Minute,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if !b.linked.Load() {
				return nil, redoubt.ErrUnavailable
			}
			return netmux.Dial(ctx, addr, netmux.ProtoTrunk, cred)
		}})
	var running sync.WaitGroup
	running.Go(func() { b.trunk.Run(ctx) })
	b.start()
	t.Cleanup(func() { b.relay.Close(); cancel(); running.Wait() })
	return b
}

func (b *bed) start() {
	b.must(vfs.MakeDir(b.fs, "/identity", 1))
	r, err := Open(Options{FS: b.fs, Dir: "/relay", IdentityDir: "/identity", Room: room, Trunk: b.trunk, Silence: time.Minute,
		Space:   func(string) (uint64, uint64, error) { return b.free.Load(), 1 << 30, nil },
		Now:     func() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) },
		Reached: func(_ context.Context, a ship.Account) (redoubt.LSN, error) { return b.named(a.Group).safe(), nil },
	})
	b.must(err)
	b.relay = r
	go r.Serve(b.port.Listener(netmux.ProtoDeposit))
}

// restart starts the relay on what is left of its disk.
func (b *bed) restart(fs *vfs.Mem) {
	b.relay.Close()
	b.fs = fs
	b.start()
}

func (b *bed) serveNode() (addr string) {
	cred := b.cred(pki.RoleTarget, "t1")
	mux := b.listen(cred)
	g := trunk.NewGateway(trunk.GatewayOptions{
		Dial: dialer(netmux.ProtoShip, cred), Self: mux.Addr().String(), SharesLink: func(string) bool { return false },
		FS: vfs.NewMem(), Dir: "/rings", Room: func() int64 { return 0 }, Ready: func() error { return nil },
	})
	r := ship.NewReceiver(ship.ReceiverOptions{Sink: b, Credentials: cred, PeerTimeout: time.Minute})
	go r.Serve(mux.Listener(netmux.ProtoShip))
	go g.Serve(mux.Listener(netmux.ProtoTrunk))
	b.Cleanup(func() { g.Close(); r.Close() })
	return mux.Addr().String()
}

func dialer(proto string, c *pki.Credentials) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) { return netmux.Dial(ctx, addr, proto, c) }
}

func (b *bed) listen(c *pki.Credentials) *netmux.Mux {
	mux, err := netmux.Listen("127.0.0.1:0", c, slog.New(slog.DiscardHandler))
	b.must(err)
	b.Cleanup(func() { mux.Close() })
	return mux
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
			b.Fatalf("waited in vain for %s: %+v", what, b.relay.Status())
		}
	}
}

func (b *bed) named(id redoubt.GroupID) *history {
	h, _ := b.groups.LoadOrStore(id, &history{})
	return h.(*history)
}

// history is a group at the node: for each LSN the run that has brought it.
type history struct {
	mu      sync.Mutex
	runs    []ship.Run
	lowest  ship.Run
	refusal error
}

func (h *history) set(fn func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fn()
}

func (h *history) safe() (lsn redoubt.LSN) {
	h.set(func() { lsn = redoubt.LSN(len(h.runs)) })
	return lsn
}

func (b *bed) Hello(_ context.Context, _ pki.Identity, hello ship.Hello) (w ship.Welcome, _ ship.Stream, _ error) {
	h := b.named(hello.Group)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.refusal != nil:
		return w, nil, h.refusal
	case hello.Run < h.lowest:
		return w, nil, redoubt.ErrExists
	case int(hello.Tail) > len(h.runs)+1:
		return w, nil, redoubt.ErrUnavailable
	}
	h.lowest = hello.Run
	w = ship.Welcome{Epoch: 1, Writer: "source/" + hello.Source, Committed: redoubt.Position{Epoch: 1, LSN: redoubt.LSN(len(h.runs))}}
	return w, stream{history: h, run: hello.Run}, nil
}

type stream struct {
	ship.Stream
	*history
	run ship.Run
}

func (stream) Heartbeat(redoubt.LSN, int64, int64) {}
func (stream) Close()                              {}

func (s stream) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	s.set(func() {
		if int(d.First) == len(s.runs)+1 && s.run == s.lowest {
			s.runs = append(s.runs, s.run)
		}
	})
	done(redoubt.Position{Epoch: 1, LSN: s.safe()}, nil)
}

// group is one at its host. Each of its deltas has one write.
type group struct {
	key
	ship.Depot
	*history
	b      *bed
	cred   *pki.Credentials
	client *Client
	sealer *ship.Sealer
	head   redoubt.LSN
}

// group connects, and begins run 1.
func (b *bed) group(host string, id redoubt.GroupID) *group {
	g := &group{key: key{host, ship.Account{Group: id, UUID: "0a-1b", Epoch: 1}}, history: b.named(id), b: b, cred: b.cred(pki.RoleSource, host)}
	g.client = &Client{Relays: []string{"r1@" + b.port.Addr().String()}, Dial: dialer(netmux.ProtoDeposit, g.cred), FS: vfs.NewMem(), Dir: "/known", Silence: time.Minute}
	g.connect()
	b.Cleanup(func() { g.Close() })
	b.must(g.begin(1, 1))
	return g
}

func (g *group) connect() {
	g.b.until("a connection", func() bool {
		d, err := g.client.Open(g.b.ctx, "r1", g.Account)
		if err == nil {
			g.Depot = d
		}
		return err == nil
	})
}

func (g *group) begin(run ship.Run, start redoubt.LSN) error {
	h := ship.Hello{Group: g.Group, UUID: g.UUID, Epoch: g.Epoch, Source: g.host, Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 1 << 20}}}
	w, sealer, err := ship.NewWarrant(g.cred, h, run, start)
	g.b.must(err)
	g.sealer, g.head = sealer, start-1
	return g.Begin(g.b.ctx, w)
}

// put sends the writes up to an LSN.
func (g *group) put(upTo redoubt.LSN) error {
	for c := ship.NewCompressor(ship.CodecNone); g.head < upTo; {
		g.head++
		data, b := make([]byte, writeSize), ship.NewBuilder(g.Group, g.Epoch, c)
		rand.Read(data)
		if err := b.Advance(g.head, int64(g.head)); err != nil {
			return err
		}
		if err := b.Put(redoubt.KindWrite, 1, redoubt.Extent{Len: writeSize}, data, redoubt.Checksum(data)); err != nil {
			return err
		}
		d, err := b.Finish()
		if err != nil {
			return err
		}
		seal, err := g.sealer.Seal(d)
		if err == nil {
			err = g.Put(g.b.ctx, ship.Sealed{Parts: [][]byte{d.Encoded()}, Seal: seal})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deposit returns when the relay holds them, or has delivered them.
func (g *group) deposit(upTo redoubt.LSN) {
	g.b.Helper()
	g.b.must(g.put(upTo))
	g.b.until("the deposit", func() bool { h := g.Holding(); return h.Last == upTo || h.Committed == upTo })
}

// flood returns when the relay is full; the channel tells how the rest went.
func (g *group) flood(upTo redoubt.LSN) <-chan error {
	g.b.Helper()
	done := make(chan error, 1)
	go func() { done <- g.put(upTo) }()
	g.b.until("a full relay", func() bool { return g.Holding().Full })
	return done
}

func (g *group) arrives(lsn redoubt.LSN) {
	g.b.Helper()
	g.b.until("the delivery", func() bool { return g.safe() == lsn })
}

func (g *group) status() GroupStatus {
	for _, s := range g.b.relay.Status().Groups {
		if s.Host == g.host && s.Group == g.Group {
			return s
		}
	}
	return GroupStatus{}
}

package enrol

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

const day = 24 * time.Hour

// world is a site of real nodes, and hosts, whose certificates go by one clock that the test sets.
type world struct {
	*testing.T
	ahead atomic.Int64
	nodes []*daemon
}

// daemon is wired as redoubtd is. On netmux.ProtoShip it echoes.
type daemon struct {
	dir  string
	port *net.TCPListener // stays bound while the daemon is off
	addr string
	cred *pki.Credentials
	tick chan time.Time // of the guard
	stop func()
	*Registrar
}

func newWorld(t *testing.T, nodes int, s *pki.Signer) *world {
	t.Helper()
	w := &world{T: t}
	if s == nil {
		var err error
		s, err = pki.NewSigner("dr", w.now())
		w.must(err)
	}
	founder := w.newcomer("t1")
	w.must(founder.Found(s))
	w.nodes = []*daemon{w.run(founder.Dir)}
	w.until("the site is founded", func() bool { return len(w.nodes[0].cred.Trust().Nodes) == 1 })
	for i := 2; i <= nodes; i++ {
		d := w.run(w.join(pki.RoleTarget, fmt.Sprint("t", i)))
		w.nodes = append(w.nodes, d)
		w.until("a node takes part", func() bool {
			n, ok := d.node.Catalog().Node(d.node.ID())
			return ok && n.State == catalog.NodeActive && len(d.cred.Trust().Nodes) == i
		})
	}
	return w
}

func (w *world) now() time.Time       { return time.Now().Round(0).Add(time.Duration(w.ahead.Load())) }
func (w *world) pass(d time.Duration) { w.ahead.Add(int64(d)) }
func (w *world) site() *Registrar     { return w.nodes[0].Registrar }

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) ok(_ any, err error) {
	w.Helper()
	w.must(err)
}

func (w *world) refused(err error, reason string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), reason) {
		w.Fatalf("%v; want a refusal with %q", err, reason)
	}
}

func (w *world) until(what string, ok func() bool) {
	w.Helper()
	for end := time.Now().Add(90 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			w.Fatalf("waited in vain: %s", what)
		}
	}
}

// answer returns what the site says when it is available: on a busy machine it elects leaders.
func (w *world) answer(ask func() error) (err error) {
	w.Helper()
	w.until("an answer", func() bool { err = ask(); return !errors.Is(err, redoubt.ErrUnavailable) })
	return err
}

func (w *world) newcomer(name string) Newcomer {
	return Newcomer{Dir: w.TempDir(), Name: name, Hosts: []string{"127.0.0.1"}, Now: w.now}
}

func (w *world) token(g Grant) Token {
	w.Helper()
	g.Uses = max(g.Uses, 1)
	token, _, err := w.site().CreateToken(w.Context(), g, day)
	w.must(err)
	token, err = ParseToken(token.String())
	w.must(err)
	return token
}

func (w *world) use(n Newcomer, t Token) error {
	return w.answer(func() error { return n.Join(w.Context(), t, nil) })
}

func (w *world) renew(cred *pki.Credentials, authority pki.Fingerprint) error {
	return w.answer(func() error { return Renew(w.Context(), cred, cred.Trust().Nodes, authority) })
}

func (w *world) join(role pki.Role, name string) (dir string) {
	w.Helper()
	n := w.newcomer(name)
	w.must(w.use(n, w.token(Grant{Role: role, Approved: true})))
	return n.Dir
}

func (w *world) load(dir string) *pki.Credentials {
	w.Helper()
	cred, err := pki.Load(dir)
	w.must(err)
	cred.Now = w.now
	return cred
}

func (w *world) run(dir string) *daemon {
	port, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	w.must(err)
	w.Cleanup(func() { port.Close() })
	d := &daemon{dir: dir, port: port, addr: port.Addr().String(), tick: make(chan time.Time)}
	w.start(d)
	return d
}

func (w *world) start(d *daemon) {
	cred, log := w.load(d.dir), slog.New(slog.DiscardHandler)
	file, err := d.port.File()
	w.must(err)
	port, err := net.FileListener(file)
	w.must(errors.Join(err, file.Close()))
	mux := netmux.Serve(port, cred, log, netmux.Limits{})
	go new(netmux.Acceptor).Serve("echo", mux.Listener(netmux.ProtoShip), func(c net.Conn, _ pki.Identity) {
		defer c.Close()
		io.Copy(c, c)
	})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	open := []io.Closer{mux}
	if d.cred = cred; cred.Identity().Role == pki.RoleTarget {
		open = append(open, w.startNode(d, mux, log)...)
		wg.Go(func() { d.Run(ctx, log) })
	}
	wg.Go(func() { (&Agent{Credentials: cred, Registrar: d.Registrar, Logger: log}).Run(ctx) })
	wg.Go(func() { cred.Follow(ctx, d.tick, log) })
	d.stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		for _, c := range slices.Backward(open) {
			c.Close()
		}
	})
	w.Cleanup(d.stop)
}

func (w *world) startNode(d *daemon, mux *netmux.Mux, log *slog.Logger) []io.Closer {
	cred := d.cred
	dial := func(ctx context.Context, addr, proto string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, proto, cred, pki.RoleTarget)
	}
	o := cluster.Options{ID: redoubt.NodeID(cred.Identity().Name), Advertise: d.addr, Dir: d.dir + "/cluster", Join: cred.Trust().Nodes,
		Dial: dial, RaftListener: mux.Listener(netmux.ProtoRaft), RPC: rpc.NewServer(log),
		Pool: rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, addr, netmux.ProtoPeer) })}
	if len(o.Join) == 0 {
		o.Bootstrap = []cluster.Peer{{ID: o.ID, Addr: d.addr}}
	}
	go o.RPC.Serve(mux.Listener(netmux.ProtoPeer))
	node, err := cluster.Open(o)
	w.must(err)
	d.Registrar = NewRegistrar(node, cred, siteKey.Public, mux, o.RPC, log)
	go o.RPC.Serve(mux.Listener(netmux.ProtoSite))
	return []io.Closer{o.Pool, o.RPC, node}
}

func stop(all []*daemon) {
	var wg sync.WaitGroup
	for _, d := range all {
		wg.Go(d.stop)
	}
	wg.Wait()
}

func (w *world) reaches(from *pki.Credentials, to *daemon) bool {
	c, err := netmux.Dial(w.Context(), to.addr, netmux.ProtoShip, from)
	return err == nil && c.Close() == nil
}

// stream keeps bytes going over one connection, and tells whether they still do.
func (w *world) stream(from *pki.Credentials, to *daemon) (flows func() bool) {
	w.Helper()
	c, err := netmux.Dial(w.Context(), to.addr, netmux.ProtoShip, from)
	w.must(err)
	w.Cleanup(func() { c.Close() })
	echoed := make(chan bool)
	go func() {
		defer close(echoed)
		for b := make([]byte, 16<<10); ; {
			c.Write(b)
			if _, err := io.ReadFull(c, b); err != nil {
				return
			}
			select {
			case echoed <- true:
			case <-time.After(5 * time.Millisecond):
			}
		}
	}()
	return func() bool { <-echoed; return <-echoed }
}

// patrol has the guards end what they would: that takes two looks, and the third tick waits for them.
func (w *world) patrol(all ...*daemon) {
	for _, d := range all {
		for range 3 {
			d.tick <- w.now()
		}
	}
}

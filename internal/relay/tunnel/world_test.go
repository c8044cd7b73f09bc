package tunnel

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is an authority and its daemons, on loopback.
type world struct {
	*testing.T
	ca  string
	log *slog.Logger
}

func newWorld(t *testing.T) world {
	t.Parallel()
	w := world{t, filepath.Join(t.TempDir(), "ca"), slog.New(slog.DiscardHandler)}
	w.must(pki.InitCA(w.ca, "test", time.Hour))
	return w
}

func (w world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w world) until(what string, ok func() bool) {
	w.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			w.Fatal("waited in vain for " + what)
		}
	}
}

// run runs f until the test ends, or stop.
func (w world) run(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	stop = func() { cancel(); wg.Wait() }
	w.Cleanup(stop)
	return stop
}

func (w world) serve(l net.Listener, f func(net.Conn)) string {
	w.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() { f(c); c.Close() }()
		}
	}()
	return l.Addr().String()
}

func (w world) listen(f func(net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	return w.serve(l, f)
}

// deadEnd returns an address that hangs up.
func (w world) deadEnd() string { return w.listen(func(net.Conn) {}) }

// daemon is a port that echoes netmux.ProtoShip.
type daemon struct {
	cred *pki.Credentials
	port *netmux.Mux
	addr string
}

func (w world) daemon(role pki.Role, name string) daemon {
	dir := filepath.Join(w.TempDir(), "id")
	w.must(pki.Issue(w.ca, dir, pki.Identity{Role: role, Name: name}, nil, time.Hour))
	cred, err := pki.Load(dir)
	w.must(err)
	port, err := netmux.Listen("127.0.0.1:0", cred, w.log)
	w.must(err)
	w.Cleanup(func() { port.Close() })
	return daemon{cred, port, w.serve(port.Listener(netmux.ProtoShip), func(c net.Conn) { _, _ = io.Copy(c, c) })}
}

// entry is a relay as hosts list it.
func (d daemon) entry() string { return netmux.RelayPrefix + netmux.At(d.cred.Identity().Name, d.addr) }

func (w world) node(name string, others ...string) (daemon, *Node) {
	d := w.daemon(pki.RoleTarget, name)
	n := NewNode(d.port, func() []string { return append([]string{d.addr}, others...) }, netmux.Direct, d.cred)
	w.run(n.Run)
	return d, n
}

func (w world) relay(name string, nodes ...string) (d daemon, stop func()) {
	d = w.daemon(pki.RoleRelay, name)
	return d, w.run(NewRelay(d.port, nodes, netmux.Direct, d.cred, w.log).Run)
}

func (w world) host(name string, list ...string) (h *Host, stop func()) {
	d := w.daemon(pki.RoleSource, name)
	h = NewHost(list, netmux.Direct, d.cred, w.log)
	return h, w.run(func(ctx context.Context) { h.Run(ctx, d.port) })
}

// freezer is a way to addr on which nothing arrives while it is frozen, not even the end.
func (w world) freezer(addr string, frozen *atomic.Bool) string {
	pass := func(to, from net.Conn) {
		defer to.Close()
		for b := make([]byte, 32<<10); ; {
			n, err := from.Read(b)
			for frozen.Load() && sleep(w.Context(), 10*time.Millisecond) {
			}
			if _, werr := to.Write(b[:n]); err != nil || werr != nil {
				return
			}
		}
	}
	return w.listen(func(c net.Conn) {
		if far, err := net.Dial("tcp", addr); err == nil {
			go pass(far, c)
			pass(c, far)
		}
	})
}

// through waits until dial gives a connection through this relay that echoes a MiB.
func (w world) through(relay string, dial func() (net.Conn, error)) (c net.Conn) {
	w.Helper()
	sent, got := make([]byte, 1<<20), make([]byte, 1<<20)
	rand.Read(sent)
	w.until("a way through '"+relay+"'", func() bool {
		conn, err := dial()
		if err != nil {
			return false
		}
		go func() { _, _ = conn.Write(sent) }()
		if _, err = io.ReadFull(conn, got); err != nil || conn.(*netmux.Conn).Via() != relay {
			conn.Close()
			return false
		}
		c = conn
		return true
	})
	w.Cleanup(func() { c.Close() })
	if !bytes.Equal(sent, got) {
		w.Fatal("the echo differs")
	}
	return c
}

func (w world) dials(h *Host, addr string) func() (net.Conn, error) {
	return func() (net.Conn, error) { return h.Dial(w.Context(), addr, netmux.ProtoShip) }
}

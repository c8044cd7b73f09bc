package source

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// secondary answers every hello with what it knows of the group, which may be nothing.
type secondary struct{ knows atomic.Pointer[ship.Welcome] }

const unknownGroup = "forgotten"

// Hello implements ship.Sink.
func (s *secondary) Hello(_ context.Context, _ pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	if w := s.knows.Load(); w != nil && h.Group != unknownGroup {
		return *w, nil, nil
	}
	return ship.Welcome{}, nil, redoubt.ErrNotFound
}

// newSecondary gives a host one that answers, beside a node that is down.
func newSecondary(t *testing.T, cfg *Config) *secondary {
	t.Helper()
	ca := t.TempDir()
	issue := func(r pki.Role, name string) *pki.Credentials {
		t.Helper()
		dir := filepath.Join(ca, name)
		if err := pki.Issue(filepath.Join(ca, "ca"), dir, pki.Identity{Role: r, Name: name}, nil, time.Hour); err != nil {
			t.Fatal(err)
		}
		cred, err := pki.Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		return cred
	}
	if err := pki.InitCA(filepath.Join(ca, "ca"), "test", time.Hour); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	port, err := netmux.Listen("127.0.0.1:0", issue(pki.RoleTarget, "t1"), log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { port.Close() })
	there := &secondary{}
	recv := ship.NewReceiver(ship.ReceiverOptions{Sink: there, Logger: log})
	t.Cleanup(func() { recv.Close() })
	go func(l net.Listener) { _ = recv.Serve(l) }(port.Listener(netmux.ProtoShip))
	me := issue(pki.RoleSource, cfg.Name)
	cfg.Targets = []string{"127.0.0.1:1", port.Addr().String()}
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, netmux.ProtoShip, me, pki.RoleTarget)
	}
	return there
}

// Any certificate of a node can say that it has taken over. The source asks the secondary that it
// knows before it stops writing.
func TestTakeoverIsConfirmed(t *testing.T) {
	cfg, _ := stopHost(t, "")
	there := newSecondary(t, &cfg)
	other := nbdConfig(t, "").Groups[0]
	other.Name = unknownGroup
	cfg.Groups = append([]GroupConfig{other}, cfg.Groups...)
	h, _ := openOne(t, cfg)
	defer h.Close()
	g := h.Groups()[1]
	there.knows.Store(&ship.Welcome{Nodes: []string{"t1", "t2"}})
	if err := errors.Join(h.Belongs(t.Context(), "t1"), h.Belongs(t.Context(), "t2")); err != nil {
		t.Errorf("members: %v", err)
	}
	if err := h.Belongs(t.Context(), "spare"); !errors.Is(err, redoubt.ErrDenied) || redoubt.Hint(err) == "" {
		t.Errorf("a node that was never let in: %v", err)
	}
	there.knows.Store(&ship.Welcome{})
	if err := h.Belongs(t.Context(), "t3"); !errors.Is(err, redoubt.ErrDenied) {
		t.Errorf("a site that names no members: %v", err)
	}
	one := redoubt.Lineage{{Epoch: 1}}
	two := append(one[:1:1], redoubt.Fork{Epoch: 2, Parent: 1})
	hello := ship.Hello{Group: g.cfg.Name, UUID: g.authority.uuid(), Source: cfg.Name, Epoch: 2, Lineage: two, Reverse: true, Disks: g.authority.id.Disks}
	for _, c := range []struct {
		peer  string
		knows ship.Welcome
		want  error
	}{
		{"spare", ship.Welcome{Epoch: 1, Lineage: one, Writer: "source/" + cfg.Name}, redoubt.ErrDenied},
		{"spare", ship.Welcome{Epoch: 2, Lineage: two, Writer: "target/t2"}, redoubt.ErrDenied},
		{"t2", ship.Welcome{Epoch: 3, Lineage: two, Writer: "target/t2"}, redoubt.ErrDenied},
		{"t2", ship.Welcome{Epoch: 2, Lineage: two, Writer: "target/t2"}, nil},
	} {
		there.knows.Store(&c.knows)
		_, stream, err := h.Hello(t.Context(), pki.Identity{Role: pki.RoleTarget, Name: c.peer}, hello)
		if stream != nil {
			stream.Close()
		}
		if !errors.Is(err, c.want) || err != nil && redoubt.Hint(err) == "" {
			t.Errorf("%s, while the secondary says %s, epoch %d: %v", c.peer, c.knows.Writer, c.knows.Epoch, err)
		}
		if writes := g.Role().Mode == ModeWriter; writes != (c.want != nil) {
			t.Errorf("after %s: this side is the %s", c.peer, g.Role().Mode)
		}
	}
}

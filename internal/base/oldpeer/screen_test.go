package oldpeer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

var (
	host    = pki.Identity{Role: pki.RoleSource, Name: "db1"}
	discard = slog.New(slog.DiscardHandler)
)

// A bed is a node's Screen and the port of a host, whose admin API imitates a silent release.
type bed struct {
	*testing.T
	ca       string
	screen   *Screen
	hostCred *pki.Credentials
	hostPort *netmux.Mux

	upgraded  atomic.Bool // to 0.6.0
	reachable atomic.Bool
	filtered  atomic.Bool // a firewall drops the packets to the host
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newBed(t *testing.T) *bed {
	b := &bed{T: t, ca: filepath.Join(t.TempDir(), "ca")}
	must(t, pki.InitCA(b.ca, "test", time.Hour))
	b.hostCred = b.issue(host)
	b.hostPort = b.listen(b.hostCred)
	b.serveAdmin(b.hostPort.Listener(netmux.ProtoAdmin))
	b.reachable.Store(true)
	route := func(ctx context.Context) (net.Conn, error) {
		if b.filtered.Load() {
			<-ctx.Done()
		}
		if !b.reachable.Load() {
			return nil, redoubt.ErrUnavailable
		}
		return netmux.Direct(ctx, b.hostPort.Addr().String())
	}
	cred := b.issue(pki.Identity{Role: pki.RoleTarget, Name: "t1"})
	b.screen = NewScreen(cred, func(pki.Identity, net.Addr) []Route { return []Route{route} }, discard)
	b.screen.oldest = lastSilent
	cred.SetScreen(b.screen.Admit)
	t.Cleanup(func() { b.screen.Close() })
	return b
}

func (b *bed) issue(id pki.Identity) *pki.Credentials {
	dir := filepath.Join(b.TempDir(), "identity")
	must(b.T, pki.Issue(b.ca, dir, id, nil, time.Hour))
	cred, err := pki.Load(dir)
	must(b.T, err)
	return cred
}

func (b *bed) listen(cred *pki.Credentials) *netmux.Mux {
	m, err := netmux.Listen("127.0.0.1:0", cred, discard)
	must(b.T, err)
	b.Cleanup(func() { m.Close() })
	return m
}

func (b *bed) serveAdmin(l net.Listener) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == procedureOfAll || b.upgraded.Load() {
			w.WriteHeader(http.StatusMethodNotAllowed)
		} else {
			http.NotFound(w, r)
		}
	})}
	go func() { _ = server.Serve(l) }()
	b.Cleanup(func() { server.Close() })
}

// contact returns a connection of the holder of cred that states no release.
func contact(cred *pki.Credentials) pki.Contact {
	return pki.Contact{Peer: host, Key: pki.KeyOf(cred.Certificate().Leaf), Close: func() {}}
}

func (b *bed) lists(want ...Peer) {
	b.Helper()
	if got := b.screen.Older(); !slices.Equal(got, want) {
		b.Errorf("the older peers are %#v, want %#v", got, want)
	}
}

func TestSilentPeerIsRefusedUntilItIsUpgraded(t *testing.T) {
	b := newBed(t)
	_, err := b.screen.Admit(t.Context(), contact(b.hostCred))
	if !errors.Is(err, version.ErrTooOld) || !errors.Is(err, redoubt.ErrUnavailable) || !strings.Contains(err.Error(), "upgrade db1 to 0.6.0 first") {
		t.Fatalf("got %v, want a refusal with the step", err)
	}
	b.lists(Peer{host, "a version older than 0.6.0", true})

	b.upgraded.Store(true)
	release, err := b.screen.Admit(t.Context(), contact(b.hostCred))
	must(t, err)
	b.lists(Peer{host, "version 0.6.0", false})
	release()
	b.lists()
}

func TestEarlierVerdictRefusesNobody(t *testing.T) {
	b := newBed(t)
	if _, err := b.screen.Admit(t.Context(), contact(b.hostCred)); err == nil {
		t.Fatal("the old host was admitted")
	}
	b.reachable.Store(false)
	_, err := b.screen.Admit(t.Context(), contact(b.hostCred))
	must(t, err)
	b.lists(Peer{host, "version 0.6.0 or older", false})
}

func TestSlowProbeAdmitsNoRefusedPeer(t *testing.T) {
	b := newBed(t)
	for _, filtered := range []bool{false, true} {
		b.filtered.Store(filtered)
		if _, err := b.screen.Admit(t.Context(), contact(b.hostCred)); !errors.Is(err, version.ErrTooOld) {
			t.Fatalf("filtered=%v: got %v, want a refusal", filtered, err)
		}
	}
	next := contact(b.hostCred)
	_, probed := b.screen.register(&next)
	select {
	case <-probed:
	default:
		t.Error("a later connection waits for the same probe again")
	}
}

func TestPeerIsRefusedOnceItsAddressIsKnown(t *testing.T) {
	b := newBed(t)
	var known atomic.Bool
	routes := b.screen.routes
	b.screen.routes = func(peer pki.Identity, remote net.Addr) []Route {
		if !known.Load() {
			return nil
		}
		return routes(peer, remote)
	}
	_, err := b.screen.Admit(t.Context(), contact(b.hostCred))
	must(t, err)
	known.Store(true)
	if _, err := b.screen.Admit(t.Context(), contact(b.hostCred)); !errors.Is(err, version.ErrTooOld) {
		t.Fatalf("got %v, want a refusal", err)
	}
}

func TestRescueSystemIsNotTakenForItsHost(t *testing.T) {
	b := newBed(t)
	_, err := b.screen.Admit(t.Context(), contact(b.issue(host)))
	must(t, err)
}

func TestLateVerdictClosesConnections(t *testing.T) {
	b := newBed(t)
	b.reachable.Store(false)
	c, closed := contact(b.hostCred), make(chan struct{})
	c.Close = func() { close(closed) }
	_, err := b.screen.Admit(t.Context(), c)
	must(t, err)
	b.reachable.Store(true)
	select {
	case <-closed:
	case <-time.After(time.Minute):
		t.Fatal("the connection of the old host stays open")
	}
	b.lists(Peer{host, "a version older than 0.6.0", true})
}

func TestNextReleaseRefusesSilence(t *testing.T) {
	b := newBed(t)
	b.reachable.Store(false)
	b.screen.oldest = version.Release{0, 7, 0}
	if _, err := b.screen.Admit(t.Context(), contact(b.hostCred)); !errors.Is(err, version.ErrTooOld) {
		t.Errorf("got %v, want a refusal", err)
	}
}

// The host's admin API looks old, so only the stated release can get it in.
func TestBothEndsStateTheirRelease(t *testing.T) {
	for _, tooOld := range []bool{false, true} {
		b := newBed(t)
		if tooOld {
			b.screen.oldest = version.Release{99, 0, 0}
		}
		nodePort := b.listen(b.screen.cred)
		for from, to := range map[*pki.Credentials]*netmux.Mux{b.hostCred: nodePort, b.screen.cred: b.hostPort} {
			l := to.Listener(netmux.ProtoShip)
			go func() {
				if c, err := l.Accept(); err == nil {
					_, _ = io.Copy(io.Discard, c)
					c.Close()
				}
			}()
			c, err := netmux.Dial(t.Context(), to.Addr().String(), netmux.ProtoShip, from)
			if !tooOld {
				must(t, err)
				b.lists()
				c.Close()
			} else if err == nil || !strings.Contains(err.Error(), "host db1 runs version "+version.Current().String()+",") || !strings.Contains(redoubt.Hint(err), Guide) {
				t.Errorf("%s got %v, want a refusal with the host's version", from.Identity(), err)
			}
		}
	}
}

func TestTooOld(t *testing.T) {
	b := newBed(t)
	socket := filepath.Join(t.TempDir(), "s")
	if tooOld(t.Context(), socket, "0.5.0") {
		t.Error("a daemon that does not run is too old")
	}
	l, err := net.Listen("unix", socket)
	must(t, err)
	b.serveAdmin(l)
	if !tooOld(t.Context(), socket, "8d06217f") {
		t.Error("a daemon from before 0.6.0 may be replaced")
	}
	b.upgraded.Store(true)
	for _, reported := range []string{version.OldestPeer().String() + "-dev", "0.0.1", ""} {
		if tooOld(t.Context(), socket, reported) {
			t.Errorf("a recent daemon that reports the version %q is too old", reported)
		}
	}
}

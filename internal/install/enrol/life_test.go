package enrol

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestRenewalUnderLoad(t *testing.T) {
	w := newWorld(t, 3, nil)
	host, idle := w.run(w.join(pki.RoleSource, "host")), w.load(w.join(pki.RoleSource, "idle"))
	all := append([]*daemon{host}, w.nodes...)
	flows, unrenewed := w.stream(host.cred, w.nodes[1]), w.stream(idle, w.nodes[1])
	first := idle.Certificate().Leaf
	w.pass(Life*2/3 - day)
	if w.must(w.renew(idle, "")); !idle.Certificate().Leaf.Equal(first) {
		t.Fatal("renewed before two thirds of its life")
	}
	for _, n := range w.nodes {
		w.until("each node knows when a host's certificate ends", func() bool {
			return slices.ContainsFunc(n.Expiries(), func(x pki.Expiry) bool { return x.Holder == "source/idle" && x.Ends.Equal(first.NotAfter) })
		})
	}
	w.pass(2 * day)
	for _, d := range all {
		w.until("its certificate is renewed", func() bool { return d.cred.Valid(w.now().Add(Life-day)) == nil })
	}
	w.until("the connection that the next hour brings", w.stream(host.cred, w.nodes[1]))
	w.pass(Life / 2)
	w.patrol(all...)
	if !flows() || unrenewed() {
		t.Fatalf("behind the end of the first certificates: renewed flows %v, the other %v", flows(), unrenewed())
	}
}

// slowRoute is a Route on which a day passes whenever it is asked for the way.
type slowRoute struct {
	Route
	world *world
	asked atomic.Int32
}

func (r *slowRoute) Registrars() []string {
	r.world.pass(day)
	r.asked.Add(1)
	return r.Route.Registrars()
}

func TestClockJumpsDuringALook(t *testing.T) {
	w := newWorld(t, 1, nil)
	a := &Agent{Credentials: w.load(w.join(pki.RoleSource, "host")), Logger: slog.New(slog.DiscardHandler)}
	route := &slowRoute{Route: direct{a}, world: w}
	a.Route = route
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { a.keepRenewed(t.Context()) })
	w.until("another look, as more than an hour has passed", func() bool { return route.asked.Load() > 3 })
}

func TestRenewalUsesTheAgentsDialer(t *testing.T) {
	w := newWorld(t, 1, nil)
	var dialled atomic.Bool
	a := &Agent{Credentials: w.load(w.join(pki.RoleSource, "host")), Direct: func(ctx context.Context, addr string) (net.Conn, error) {
		dialled.Store(true)
		return netmux.Direct(ctx, addr)
	}}
	w.must(w.answer(func() error { return a.refresh(t.Context()) }))
	if !dialled.Load() {
		t.Error("the agent has reached the node without its dialer")
	}
}

func TestAllHaveExpired(t *testing.T) {
	w := newWorld(t, 3, nil)
	host, alice := w.run(w.join(pki.RoleSource, "host")), w.load(w.join(pki.RoleOperator, "alice"))
	all := append([]*daemon{host}, w.nodes...)
	stop(all)
	w.pass(12 * Life)
	for _, d := range all {
		w.start(d)
	}
	for _, n := range w.nodes {
		w.until("the host is back", func() bool { return w.reaches(host.cred, n) })
	}
	if w.reaches(alice, host) {
		t.Fatal("a certificate that has expired is let in")
	}
	if w.must(w.renew(alice, "")); !w.reaches(alice, host) {
		t.Fatal("not back by one command")
	}
}

// No guard ticks here: a revocation does not wait for one.
func TestRevocationCutsStreams(t *testing.T) {
	w := newWorld(t, 3, nil)
	host, stolen := w.run(w.join(pki.RoleSource, "host")), w.load(w.join(pki.RoleOperator, "alice"))
	all := append([]*daemon{host}, w.nodes...)
	var streams []func() bool
	for _, d := range all {
		streams = append(streams, w.stream(stolen, d))
	}
	innocent, toNode := w.stream(host.cred, w.nodes[0]), w.stream(host.cred, w.nodes[2])
	began := time.Now()
	w.ok(w.site().Revoke(t.Context(), "alice"))
	for _, flows := range streams {
		w.until("a stream is cut", func() bool { return !flows() })
	}
	t.Logf("all streams were cut after %s", time.Since(began).Round(time.Millisecond))
	w.refused(w.renew(stolen, ""), "revoked")

	w.until("a node is revoked", func() bool { _, err := w.site().Revoke(t.Context(), "t3"); return err == nil })
	w.until("the host hangs up on it", func() bool { return !toNode() })
	_, err := w.site().Revoke(t.Context(), "t2")
	w.refused(err, "not a quorum")
	if !innocent() {
		t.Fatal("another stream was cut")
	}

	stop(all)
	if w.start(host); w.reaches(stolen, host) || !w.reaches(w.nodes[0].cred, host) {
		t.Fatal("after a start without the site, the host lets the wrong one in")
	}
}

func (w *world) rotationWaits(step int, hosts ...string) {
	w.Helper()
	w.until("a step of the rotation", func() bool {
		_, a, err := w.site().Hosts(w.Context())
		return err == nil && a.Step == step && slices.Equal(a.WaitsFor, hosts)
	})
}

func TestRotation(t *testing.T) {
	w := newWorld(t, 3, nil)
	host, off, alice := w.run(w.join(pki.RoleSource, "host")), w.load(w.join(pki.RoleSource, "off")), w.load(w.join(pki.RoleOperator, "alice"))
	all := append([]*daemon{host}, w.nodes...)
	old, flows, stale := off.Trust().Signer, w.stream(host.cred, w.nodes[1]), w.stream(off, w.nodes[1])

	token := w.token(Grant{Role: pki.RoleTarget, Approved: true})
	w.ok(w.site().Rotate(t.Context(), nil))
	w.rotationWaits(1, "operator/alice", "source/off")
	w.must(w.renew(alice, ""))
	w.ok(w.site().RotateWithout(t.Context(), []string{"off"}))
	w.rotationWaits(2, "operator/alice")
	w.must(w.renew(alice, ""))
	w.rotationWaits(0)
	for _, d := range all {
		w.until("the old authority is gone", func() bool { return len(d.cred.Authorities()) == 1 && w.reaches(alice, d) && w.reaches(host.cred, d) })
		if _, err := d.cred.Signer(old); err == nil {
			t.Error("the old key is kept")
		}
	}
	token.Authority = host.cred.Trust().Signer
	w.refused(w.use(w.newcomer("t4"), token), "since the token was created")
	w.until("the node has seen the new certificate", w.stream(host.cred, w.nodes[1]))
	if w.patrol(all...); !flows() || stale() {
		t.Fatalf("the stream of a host that took part flows %v, the other %v", flows(), stale())
	}
	if keys, _ := filepath.Glob(host.dir + "/authority-*"); len(keys) > 0 {
		t.Errorf("a source has %v", keys)
	}
	w.refused(w.renew(off, ""), "unknown CA")
	if w.must(w.renew(off, w.token(Grant{Role: pki.RoleSource}).Authority)); !w.reaches(off, host) {
		t.Fatal("a token does not bring back a host that has missed the rotation")
	}
}

func TestOfflineRootBoundsTheSite(t *testing.T) {
	w, root := &world{T: t}, t.TempDir()
	w.must(pki.InitCA(root, "root", 10*Life))
	w.must(pki.Delegate(root, root+"/site.key", w.now()))
	s, err := pki.ReadSigner(root + "/site.key")
	w.must(err)
	w = newWorld(t, 1, s)
	host := w.run(w.join(pki.RoleSource, "host"))
	alice := pki.Identity{Role: pki.RoleOperator, Name: "alice"}
	w.must(pki.Issue(root, root+"/alice", alice, nil, day))
	if !w.reaches(w.load(root+"/alice"), host) {
		t.Fatal("the root's operator is refused")
	}
	_, _, err = w.site().CreateToken(t.Context(), Grant{Role: pki.RoleOperator, Uses: 1}, day)
	w.refused(err, "only the offline root")

	// Of a name that is revoked, only a certificate from afterwards is let in.
	w.pass(time.Minute)
	w.ok(w.site().Revoke(t.Context(), "operator/alice"))
	_, err = w.site().Approve(t.Context(), "alice", w.load(root+"/alice").Certificate().Leaf, "uid 0")
	w.refused(err, "after the revocation")
	w.pass(-time.Minute)
	w.ok(w.site().Revoke(t.Context(), "alice"))
	w.must(pki.Issue(root, root+"/again", alice, nil, day))
	again := w.load(root + "/again")
	w.ok(w.site().Approve(t.Context(), "alice", again.Certificate().Leaf, "uid 0"))
	w.until("the new key alone is let in", func() bool { return !w.reaches(w.load(root+"/alice"), host) && w.reaches(again, host) })

	// Hosts hold to the bound also if a node does not.
	s.Certificate.PermittedURIDomains = nil
	key, err := pki.NewApplicant(root + "/forged")
	w.must(err)
	cert, err := s.Issue(key.Proof.Leaf, pki.Identity{Role: pki.RoleOperator, Name: "bob"}, nil, w.now(), day)
	w.must(err)
	if w.must(key.Settle(cert, host.cred.Trust())); w.reaches(w.load(root+"/forged"), host) {
		t.Fatal("the site's key has made an operator")
	}
	free, err := pki.NewSigner("dr", w.now())
	w.must(err)
	w.refused(host.cred.Install(pki.Trust{Serial: 1 << 62, Authorities: [][]byte{free.Certificate.Raw}}, nil), "not signed by any root")
}

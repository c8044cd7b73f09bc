package store

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/policy"
)

// bed is the Store of a site of one node, with a clock that the test moves.
type bed struct {
	*testing.T
	s    *Store
	node *cluster.Node
	now  time.Time
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b, dir := &bed{T: t, now: time.Unix(1e9, 0)}, t.TempDir()
	b.must(errors.Join(pki.InitCA(dir+"/ca", "test", time.Hour), pki.Issue(dir+"/ca", dir+"/id", pki.Identity{Role: pki.RoleTarget, Name: "n1"}, []string{"127.0.0.1"}, time.Hour)))
	cred, err := pki.Load(dir + "/id")
	b.must(err)
	mux, err := netmux.Listen("127.0.0.1:0", cred, nil)
	b.must(err)
	dial := func(ctx context.Context, addr, proto string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, proto, cred, pki.RoleTarget)
	}
	calls, pool := rpc.NewServer(nil), rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, addr, netmux.ProtoPeer) })
	addr := mux.Addr().String()
	b.node, err = cluster.Open(cluster.Options{ID: "n1", Advertise: addr, Dir: dir + "/raft", Bootstrap: []cluster.Peer{{ID: "n1", Addr: addr}}, Dial: dial,
		SetCluster: mux.SetCluster, RaftListener: mux.Listener(netmux.ProtoRaft, pki.RoleTarget), RPC: calls, Pool: pool})
	b.must(err)
	t.Cleanup(func() { _ = errors.Join(mux.Close(), b.node.Close(), calls.Close(), pool.Close()) })
	for c, end := b.node.Catalog(), time.Now().Add(2*time.Minute); c.Cluster() == "" || len(c.Nodes()) == 0; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the site was not founded")
		}
	}
	b.s = New(Options{Cluster: b.node, Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return b.now }})
	return b
}

func (b *bed) must(err error) {
	b.Helper()
	b.is(err, nil)
}

func (b *bed) is(err, want error) {
	b.Helper()
	if !errors.Is(err, want) {
		b.Fatalf("got %v, want %v", err, want)
	}
}

func (b *bed) propose(c catalog.Command) {
	b.Helper()
	_, err := b.node.Propose(b.Context(), c)
	b.must(err)
}

// create makes the group g of the host h.
func (b *bed) create() {
	b.propose(catalog.CreateGroup{ID: "g", UUID: "u", Source: "h", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 1 << 20}}, K: 1, Now: b.now.UnixNano()})
}

func (b *bed) put(text string, o Order) error {
	_, _, err := b.s.Put(b.Context(), []byte(text), 0, o)
	return err
}

// report has a host say that g has that tier; without one, that it has no groups.
func (b *bed) report(host, tier string) {
	b.Helper()
	groups := map[string]policy.Group{}
	if tier != "" {
		groups["g"] = policy.Group{Labels: policy.Labels{"tier": tier}}
	}
	b.now = b.now.Add(time.Second)
	b.must(b.s.report(b.Context(), host, policy.NewReport(groups)))
}

// keeps holds the retention that g comes to, and what Explain says of it, against what is wanted.
func (b *bed) keeps(want string, state policy.State) {
	b.Helper()
	b.must(errors.Join(b.s.settle(b.Context()), b.s.settle(b.Context())))
	e, err := b.s.Explain(b.Context(), "g")
	b.must(err)
	var said policy.State
	for _, x := range e.Settings {
		if x.Key == policy.KeyRetention {
			said = x.State
		}
	}
	if got := b.node.Catalog().Retention("g").Policy.String(); got != want || said != state {
		b.Fatalf("got %s (%s), want %s (%s)", got, said, want, state)
	}
}

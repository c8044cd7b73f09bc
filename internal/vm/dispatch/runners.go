package dispatch

import (
	"context"
	"net"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// host is a runner that has said hello.
type host struct {
	Role pki.Role `json:"role"`
	Name string   `json:"name"`
	Addr string   `json:"addr"`

	StaysUp bool `json:"stays_up,omitempty"` // as in its last runner.Hello
}

var hosts = document.Versioned[host]("runner") // by name

// mayRun refuses a peer that cannot be the runner of its name.
func (d *Dispatcher) mayRun(peer pki.Identity) error {
	n, known := d.catalog.Node(redoubt.NodeID(peer.Name))
	key, revoked := d.o.Credentials.Trust().Revoked[peer.String()]
	role := pki.RoleRunner
	if known && n.State.Member() {
		role = pki.RoleTarget
	}
	if peer.Role == role && (!revoked || key != "") {
		return nil
	}
	return &redoubt.Error{Op: "run VMs as", Object: peer.String(), Err: redoubt.ErrDenied,
		Hint: "a runner must be a node of the secondary site, or have joined under its own name with a token from redoubt token create --role runner"}
}

// hello registers a runner, and tells it which of its machines are over.
func (d *Dispatcher) hello(ctx context.Context, peer pki.Identity, h runner.Hello) ([]string, error) {
	if err := d.mayRun(peer); err != nil {
		return nil, err
	}
	if _, _, err := net.SplitHostPort(h.Addr); err != nil || len(h.Addr) > 300 {
		return nil, &redoubt.Error{Op: "register runner", Object: peer.Name, Err: redoubt.ErrInvalid, Hint: "set advertise in the runner's configuration to HOST:PORT"}
	}
	if err := put(ctx, d, hosts, peer.Name, &host{peer.Role, peer.Name, h.Addr, h.StaysUp}); err != nil {
		return nil, err
	}
	for _, doc := range d.catalog.Documents(placements.Kind) { // up to date since put
		p, err := placements.Decode(doc)
		if err != nil {
			return nil, err
		}
		h.Holds = slices.DeleteFunc(h.Holds, func(id string) bool { return id == p.ID && !d.over(p) })
	}
	return h.Holds, nil
}

// Runners returns their names, sorted.
func (d *Dispatcher) Runners() (names []string) {
	all, _ := hosts.All(d.catalog) // the site's health reports those that cannot be read
	for _, h := range all {
		if d.mayRun(pki.Identity{Role: h.Role, Name: h.Name}) == nil {
			names = append(names, h.Name)
		}
	}
	return names
}

// RunnerAddress returns the address that a runner has registered, or "" if it has none.
func RunnerAddress(c *catalog.Catalog, name string) string {
	h, _ := hosts.Value(c, name) // the site's health reports one that cannot be read
	return h.Addr
}

func noRunner(name string) error {
	return &redoubt.Error{Op: "find runner", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm check to see the runners"}
}

// call asks a runner.
func call[A any](ctx context.Context, d *Dispatcher, name, method string, question any) (answer A, _ error) {
	h, err := hosts.Get(d.catalog, name)
	if err != nil {
		return answer, err
	}
	if h == nil {
		return answer, noRunner(name)
	}
	there := rpc.Any{Pool: d.o.Runners, Addrs: func() []string { return []string{netmux.At(name, h.Addr)} }, Patience: runnerTimeout}
	err = there.Call(ctx, method, question, &answer)
	return answer, err
}

package cluster

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// When a whole site gets new addresses, nobody hears a leader any more who could tell them to
// the others. So a node that knows none asks all addresses that it was ever given, also those of
// its configuration, who is there. It may believe the answer: whoever is dialled there
// proves the name.

// book is where nodes were seen last in this run.
type book struct {
	mu   sync.Mutex
	seen map[redoubt.NodeID]string
}

func (b *book) note(id redoubt.NodeID, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen == nil {
		b.seen = map[redoubt.NodeID]string{}
	}
	b.seen[id] = addr
}

func (b *book) find(id redoubt.NodeID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seen[id]
}

// seek looks for the other members as long as there is no leader.
func (n *Node) seek() {
	for n.ctx.Err() == nil {
		if _, led := n.Leader(); !led && n.gate.Load() && n.isServer() {
			var wg sync.WaitGroup
			for _, addr := range n.contacts() {
				wg.Go(func() {
					if g, err := n.greet(n.ctx, addr); err == nil {
						n.book.note(g.ID, g.Addr)
					}
				})
			}
			wg.Wait()
		}
		n.sleep(uptime.UntilTick(4 * n.o.Timeouts.Ping))
	}
}

// whereabouts are the addresses at which a node may be, the likeliest first.
func (n *Node) whereabouts(id redoubt.NodeID) (out []string) {
	add := func(addr string) {
		if _, addr = netmux.Split(addr); addr != "" && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	add(n.book.find(id))
	servers, _, _ := n.servers() // none while the node starts or closes
	for _, s := range servers {
		if redoubt.NodeID(s.ID) == id {
			add(string(s.Address))
		}
	}
	if m, ok := n.catalog.Node(id); ok {
		add(m.Addr)
	}
	return out
}

// roster lists the members, and while there is no leader those that only Raft's
// configuration knows: after a start the catalog can be empty until then.
func (n *Node) roster() []catalog.Member {
	if _, led := n.Leader(); led {
		return n.catalog.Members()
	}
	return n.knownMembers()
}

// knownMembers lists the members in the catalog, and those that only Raft's configuration knows.
func (n *Node) knownMembers() []catalog.Member {
	out := n.catalog.Members()
	servers, _, _ := n.servers() // none while the node closes
	for _, s := range servers {
		id := redoubt.NodeID(s.ID)
		if slices.ContainsFunc(out, func(m catalog.Member) bool { return m.ID == id }) {
			continue
		}
		if at := n.whereabouts(id); len(at) > 0 { // it may have left the configuration meanwhile
			out = append(out, catalog.Member{NodeInfo: catalog.NodeInfo{ID: id, Addr: at[0]}})
		}
	}
	return out
}

// dialNode connects to the node of this name for Raft: at all addresses at once at which
// it may be. The first at which it proves to be there counts.
func (n *Node) dialNode(ctx context.Context, id redoubt.NodeID) (net.Conn, error) {
	addrs := n.whereabouts(id)
	if len(addrs) == 0 {
		return nil, fail("look for node", string(id), redoubt.ErrNotFound, "")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type dialled struct {
		conn net.Conn
		err  error
	}
	all := make(chan dialled, len(addrs))
	for _, addr := range addrs {
		go func() {
			c, err := n.o.Dial(ctx, netmux.At(id, addr), netmux.ProtoRaft)
			all <- dialled{c, err}
		}()
	}
	var first error
	for i := range addrs {
		d := <-all
		if d.err == nil {
			go func() { // a second one, if the node can be reached twice
				for range len(addrs) - i - 1 {
					if d := <-all; d.err == nil {
						_ = d.conn.Close()
					}
				}
			}()
			return d.conn, nil
		}
		if first == nil {
			first = d.err
		}
	}
	return nil, first
}

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// greeting is what a node says of itself to another one, and what that one answers:
// before either takes the other's word for anything that counts.
type greeting struct {
	ID       redoubt.NodeID `json:"id"`
	Instance string         `json:"instance"`
	Run      string         `json:"run"` // random, of this start of the program
	Addr     string         `json:"address"`
	Cluster  string         `json:"cluster,omitempty"` // empty: it knows of none
	Last     uint64         `json:"last"`              // how far its Raft log reaches; 0: it has none

	CommandSet int `json:"command_set,omitempty"` // see catalog.CommandSet

	// What the answering node knows of the one that asks.
	You     standing `json:"you,omitempty"`
	YouAddr string   `json:"you_address,omitempty"` // where it looks for it
}

// standing is what a cluster knows of a node.
type standing string

const (
	standsMember   standing = "member"   // it has been here
	standsExpected standing = "expected" // a founder that has not come yet
	standsStranger standing = "stranger" // there is a cluster, and it is no part of it
)

// greetPatience bounds one greeting.
const greetPatience = time.Second

// greet tells the node at addr who this one is, and returns its answer.
func (n *Node) greet(ctx context.Context, addr string) (greeting, error) {
	ctx, cancel := context.WithTimeout(ctx, greetPatience)
	defer cancel()
	raw, err := json.Marshal(n.introduce())
	if err != nil {
		return greeting{}, fail("contact node", addr, err, "")
	}
	if raw, err = n.o.Pool.Call(ctx, addr, methodGreet, raw); err != nil {
		return greeting{}, err
	}
	return readGreeting(raw)
}

func readGreeting(raw []byte) (g greeting, err error) {
	if err := json.Unmarshal(raw, &g); err != nil || redoubt.ValidName("node", string(g.ID)) != nil {
		return greeting{}, fail("decode a node's greeting", fmt.Sprintf("%.60q", raw), redoubt.ErrCorrupt, "")
	}
	return g, nil
}

func (n *Node) introduce() greeting {
	return greeting{ID: n.o.ID, Instance: n.self.Instance, Run: n.life, Addr: n.o.Advertise, Cluster: n.clusterID(), Last: n.last(), CommandSet: catalog.KnownCommandSet()}
}

// last is how far the log reaches; while Raft starts, how far it did when it was opened.
func (n *Node) last() uint64 {
	if r := n.started.Load(); r != nil {
		return r.LastIndex()
	}
	return n.found
}

// LogEndAtStart returns the index of the last Raft entry that this node had when it started.
func (n *Node) LogEndAtStart() uint64 { return n.found }

// greeted answers greet of another node.
func (n *Node) greeted(ctx context.Context, peer pki.Identity, raw []byte) ([]byte, error) {
	g, err := readGreeting(raw)
	if err != nil {
		return nil, err
	}
	if peer.Name != string(g.ID) {
		return nil, fail("contact node", string(g.ID), fmt.Errorf("the request came with the certificate of %s: %w", peer, redoubt.ErrDenied), "a node's name must match the name in its certificate")
	}
	n.book.note(g.ID, g.Addr)
	a := n.introduce()
	a.You, a.YouAddr = n.standing(ctx, g)
	return json.Marshal(a)
}

// standing says what this node knows of another one, and where it looks for it.
func (n *Node) standing(ctx context.Context, g greeting) (standing, string) {
	current := n.catchUp(ctx)
	if m, ok := n.catalog.Node(g.ID); ok {
		if m.State == catalog.NodeInvited {
			return "", ""
		}
		return standsMember, m.Addr
	}
	servers, _, err := n.servers()
	if err != nil || len(servers) == 0 {
		return "", ""
	}
	for _, s := range servers {
		switch {
		case redoubt.NodeID(s.ID) != g.ID:
		case current && g.Last == 0: // in Raft's configuration and not in the catalog: it has never been here
			return standsExpected, string(s.Address)
		default:
			return "", string(s.Address)
		}
	}
	return standsStranger, ""
}

// catchUp brings the catalog up to date, and reports whether that was possible within a greeting.
func (n *Node) catchUp(ctx context.Context) bool {
	if n.started.Load() == nil {
		return false
	}
	if _, led := n.Leader(); !led {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, greetPatience/2)
	defer cancel()
	return n.Barrier(ctx) == nil
}

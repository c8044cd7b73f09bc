package calls

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// A Role is something that a daemon can be to a request.
type Role int

// The roles. A daemon may have several.
const (
	Node       Role = iota // a node of the secondary site
	Host                   // a protected host
	Relay                  // a relay
	GroupHost              // the host that protects the request's group
	BranchNode             // a node, if the request names a branch of the kind that nodes keep
)

// An Answerer says which daemons accept a call, and how the others refuse it.
type Answerer struct {
	anyOf     []Role // empty means every daemon
	hostOnly  bool   // the call concerns the host alone, even if that is also a node
	condition error  // what a refusal wraps; nil means redoubt.ErrState
	why, hint string
}

const (
	useNode    = "run the command on a node of the secondary site, or use --server https://HOST:PORT"
	useHost    = "run the command on the host whose disks are protected"
	notHost    = "this daemon does not run on a protected host"
	otherGroup = "this host does not protect the group"
	norNode    = ", and is not a node of the secondary site"
)

var (
	anyDaemon Answerer

	node  = Answerer{anyOf: []Role{Node}, why: "this daemon is not a node of the secondary site", hint: useNode}
	host  = Answerer{anyOf: []Role{Host}, hostOnly: true, why: notHost, hint: useHost}
	relay = Answerer{anyOf: []Role{Relay}, hostOnly: true,
		why: "this daemon is not a relay", hint: "run the command on the relay that holds the spool"}

	// configuredHost is for what a node forwards only if the request names the host.
	configuredHost = Answerer{anyOf: []Role{Host}, hostOnly: true, why: notHost, hint: useHost + ", or on a node with --host HOST"}
	// eitherSite is for what a node does in the catalog, and a host asks the site for.
	eitherSite = Answerer{anyOf: []Role{Host, Node}, why: notHost + norNode, hint: useNode}
	// hostOrNode is for what a host does, and a node forwards to it.
	hostOrNode = Answerer{anyOf: []Role{Host, Node}, hostOnly: true, why: notHost + norNode, hint: useHost}
	// stoppedHost can be asked when the secondary site cannot.
	stoppedHost = Answerer{anyOf: []Role{Host}, hostOnly: true,
		why: notHost, hint: "--force only works on the protected host whose writes are stopped; run the command on that host"}
	// groupHostOrNode is for what both sites know a part of: a node asks the host.
	groupHostOrNode = Answerer{anyOf: []Role{Node, GroupHost}, why: otherGroup + norNode, hint: useNode}
	// branchHolder has the writes of a branch.
	branchHolder = Answerer{anyOf: []Role{BranchNode, GroupHost}, why: otherGroup, hint: useHost}
	// verifier begins a comparison of both sites, or asks the host to.
	verifier = Answerer{anyOf: []Role{Node, GroupHost}, condition: redoubt.ErrNotFound,
		why: otherGroup, hint: "run `redoubt group list` to see the groups of this host"}
	// pointHolder keeps recovery points, which an intruder on a protected host must not reach.
	pointHolder = Answerer{anyOf: []Role{Node}, condition: redoubt.ErrDenied,
		why: "a protected host is not allowed to delete its recovery points", hint: useNode}
)

// Everyone reports whether every daemon accepts the call.
func (a Answerer) Everyone() bool { return len(a.anyOf) == 0 }

// Admits reports whether a daemon with this role accepts the call.
func (a Answerer) Admits(role Role) bool { return a.Everyone() || slices.Contains(a.anyOf, role) }

// Accept returns nil if the daemon has a role that accepts the call, and otherwise its refusal.
func (c Call) Accept(has func(Role) bool, subject string) error {
	if c.By.Everyone() || slices.ContainsFunc(c.By.anyOf, has) {
		return nil
	}
	return &redoubt.Error{Op: c.Op, Object: subject, Err: fmt.Errorf("%s: %w", c.By.why, cmp.Or(c.By.condition, redoubt.ErrState)), Hint: c.By.hint}
}

// A Destination is the daemon that must answer a call, whichever one accepted it.
type Destination int

// The destinations. The daemon that accepted the call may itself be the destination.
const (
	ToNamedNode    Destination = iota + 1 // the node that the request names, if it names one
	ToWriter                              // the node that serves the group's production disks
	ToProduction                          // like ToWriter, but not for a group that is in use on this host
	ToOwner                               // the node that receives the group's writes
	ToTestNode                            // the node of the test failover that the request names
	ToExportNode                          // like ToTestNode if the request names a test, otherwise ToWriter
	ToFailoverNode                        // the node that would carry out the failover or failback
	ToGroupHost                           // the host that protects the group
	ToWritingHost                         // like ToGroupHost, but refused after a failover
	ToNamedHost                           // the host that the request names
)

// Forward says where a call goes, and how it is sent there.
type Forward struct {
	To   Destination
	Send func(ctx context.Context, c adminv1connect.AdminServiceClient, request any) (connect.AnyResponse, error)
}

type client = adminv1connect.AdminServiceClient

func forward[Q, A any](to Destination, method func(client, context.Context, *Q) (*A, error)) Forward {
	return Forward{To: to, Send: func(ctx context.Context, c client, request any) (connect.AnyResponse, error) {
		answer, err := method(c, ctx, request.(*Q))
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(answer), nil
	}}
}

// Package calls has one row for each call of the admin RPC: which daemon answers it, who may make
// it, whether it needs a quorum, whether it must wait for a delay or a second person, and whether
// it can destroy data.
//
// The table only states the rules. Package admin enforces the rights, internal/daemon/service the
// route, the callers of a host, the quorum, the safeguard and the loss, and the console and the simulator
// read a column each. A handler may refuse more, depending on what the request contains.
package calls

import (
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A Call is a row of the table.
type Call struct {
	By      Answerer
	Op      string  // names the call in a refusal, followed by its subject
	Forward Forward // the zero value leaves the call with the daemon that got it
	Variant *Variant

	Rights           Rights
	AtHost           Callers // who may make a call with side effects at a host or relay
	IssuesCredential bool    // the console refuses the call, because its result would outlive the session
	Quorum           Quorum

	Loss      Loss
	Safeguard Safeguard
	// Summary is set if every request of the call needs approval, and describes it to the
	// approvers. A %s stands for the request's subject.
	Summary string

	Urgent  bool   // the answer does not wait until its event is durable; its job or run is in the catalog in any case
	Object  string // the type of the request's subject in the event log, if that is not a group
	Command string // a command of redoubt that makes the call, if it has side effects

	ReadOnly bool // the schema marks the call as free of side effects; it is not set in the table
	// InCatalog is set if the handler changes settings only through the catalog, or calls
	// effect.Permit first. It comes from the list in settings.go.
	InCatalog bool
}

// A Variant replaces the route for the requests that have a certain flag.
type Variant struct {
	When    func(request any) bool
	By      Answerer
	Op      string
	AtHost  Callers
	Forward Forward
}

// Rights name the exceptions to the rule that operators may make every call, and keepers and
// viewers only the read-only ones.
type Rights struct {
	Keepers      bool   // keepers may make the call
	OwnHost      bool   // a protected host may ask a node, whose handler must check that the group is the host's own
	NotOperators string // if set, operators may not, and this completes "the role operator ..."
}

// No credential that can delete points can bring a hold nearer to its end, and none that can lock
// points can raise the limit of locks.
var (
	hostsToo      = Rights{OwnHost: true}
	keepersToo    = Rights{Keepers: true}
	confirmsClock = Rights{Keepers: true,
		NotOperators: "may not confirm that a clock change is correct (redoubt retention confirm), because that could make holds on recovery points expire early"}
	limitsLocks = Rights{Keepers: true,
		NotOperators: "may not change the settings of retention locks, because they limit what an operator can lock"}
	onNodesOnly = Rights{NotOperators: "may not change which vCenter and which VMs the site controls"}
)

// Callers says who may make a call with side effects at a host or relay. These know nothing of the
// site's delay and approvers, so a call that could get around them must come through a node. Only the
// caller's certificate shows that it does. Root on the computer may make every call.
type Callers int

const (
	// RootOnly calls are refused over the network. So are those whose row names no callers.
	RootOnly Callers = iota + 1
	// Nodes of the host's site may make the call too, after they have applied the safeguards.
	Nodes
	// Operators may make the call too. It only reads, or a node would carry it out at once and without
	// the host's permission, or it is needed while the site is lost.
	Operators
)

// Quorum says what a node does with a call while the secondary site has no leader.
//
// The catalog waits for a leader for as long as its caller does. That suits background work, but
// an operator's order must not wait out an outage and take effect minutes later, when it may no
// longer be wanted.
type Quorum int

const (
	// QuorumRequired calls start only after the leader has confirmed its majority, and are
	// cancelled if the quorum is lost. This is the default for calls with side effects.
	QuorumRequired Quorum = iota + 1
	// QuorumOptional calls read the node's copy of the catalog if there is no leader. This is the
	// default for read-only calls.
	QuorumOptional
	// QuorumUnused calls are left alone. This applies to all calls that concern only a host.
	QuorumUnused
)

// A Loss says what a call with side effects can do to data and to the clients of disks.
type Loss int

const (
	// DestroysNothing calls neither delete nor replace data, and cut off no client.
	DestroysNothing Loss = iota + 1
	// KeepsReplaced calls replace data, which stays as a recovery point or a branch.
	KeepsReplaced
	// Assessed calls have a rule in internal/daemon/service, which works out what a request would
	// destroy. The request must accept that.
	Assessed
)

// A Safeguard says why a call with side effects may have to wait, or why it never does.
type Safeguard int

const (
	// Delayed calls can delete data or weaken protection. They wait for the site's delay, and for approval if it has approvers.
	Delayed Safeguard = iota + 1
	// NeedsApproval calls wait only for approval.
	NeedsApproval
	// PartOfFailover calls must work when only one person can be reached.
	PartOfFailover
	// Harmless calls neither delete stored data nor give anyone more rights.
	Harmless
	// Restricts calls take rights away, which cannot wait during an attack.
	Restricts
	// ActsOnHost calls act on a host or a relay, as far as AtHost allows. Those that a node can
	// forward delete no recovery point, branch or spool.
	ActsOnHost
)

// MayWait reports whether a node may have to hold the call back.
func (s Safeguard) MayWait() bool { return s == Delayed || s == NeedsApproval }

// byProcedure has the rows by their full names, such as /redoubt.admin.v1.AdminService/GetStatus.
var byProcedure = map[string]Call{}

func schema() protoreflect.ServiceDescriptor {
	return adminv1.File_admin_v1_admin_proto.Services().ByName("AdminService")
}

func init() {
	service := schema()
	for name, c := range table {
		options, _ := service.Methods().ByName(protoreflect.Name(name)).Options().(*descriptorpb.MethodOptions)
		c.ReadOnly = options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
		c.InCatalog = slices.Contains(inCatalog, name)
		table[name], byProcedure["/"+string(service.FullName())+"/"+name] = c, c
	}
}

// All yields the rows with the names of their methods, in no particular order.
func All() iter.Seq2[string, Call] { return maps.All(table) }

// Named returns the row of a method, or the zero Call if there is no such method.
func Named(method string) Call { return table[method] }

// NewRequest returns an empty request of a method.
func NewRequest(method string) (_ proto.Message, ok bool) {
	m := schema().Methods().ByName(protoreflect.Name(method))
	if m == nil {
		return nil, false
	}
	typ, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
	if err != nil {
		return nil, false
	}
	return typ.New().Interface(), true
}

// MethodOf returns the first method that takes such a request. No other method takes the request of
// an assessed one.
func MethodOf(request proto.Message) string {
	methods := schema().Methods()
	for i := range methods.Len() {
		if m := methods.Get(i); m.Input() == request.ProtoReflect().Descriptor() {
			return string(m.Name())
		}
	}
	return ""
}

// AtPath returns the row of a procedure, which is the path of its URL.
func AtPath(procedure string) (_ Call, ok bool) {
	c, ok := byProcedure[procedure]
	return c, ok
}

// For returns the row as it applies to a request: with its variant's route, and with the default
// of Quorum filled in.
func (c Call) For(request any) Call {
	if v := c.Variant; v != nil && v.When(request) {
		c.By, c.Op, c.AtHost, c.Forward = v.By, v.Op, v.AtHost, v.Forward
	}
	switch {
	case c.By.hostOnly:
		c.Quorum = QuorumUnused
	case c.Quorum != 0:
	case c.ReadOnly:
		c.Quorum = QuorumOptional
	default:
		c.Quorum = QuorumRequired
	}
	return c
}

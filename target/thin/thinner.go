package thin

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/pace"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/view"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The methods that nodes call on one another.
const (
	methodCollect = "target.collect" // the node frees its dead shards, and then answers
	methodSpace   = "target.space"   // bytes that the node has left
	methodLeases  = "target.leases"  // leaseRequest -> the points of a group that are open
)

// Cluster is what retention asks of the node's membership in the cluster.
type Cluster interface {
	// Barrier returns when this node's catalog has everything that was committed
	// before the call.
	Barrier(ctx context.Context) error
	Propose(ctx context.Context, cmd catalog.Command) (any, error)
}

// Options of a Thinner. All but Policy, the five from Allotted on, Batch and the last four are required.
type Options struct {
	Self    redoubt.NodeID // this node
	Catalog *catalog.Catalog
	Cluster Cluster
	History *history.History
	Shards  *shards.Site // for heads
	Index   *index.Index
	Peers   *peers.Peers
	Leases  *Leases // of the Views that are open here
	Logger  *slog.Logger

	// Delta reads all of a segment, checked against its manifest.
	Delta func(ctx context.Context, sr index.Series, sg *catalog.Segment) (*ship.Delta, error)
	// Put makes what is left of the segment old durable, with as many shards as old has.
	Put func(ctx context.Context, sr index.Series, old *catalog.Segment, left *ship.Delta) (catalog.Segment, error)

	Policy *timeline.Policy // of groups for which no operator chose one; nil: timeline.DefaultPolicy
	Tick   time.Duration
	Every  time.Duration          // between two passes of a group
	Answer time.Duration          // for which all nodes are waited for to say what they read
	Batch  uint64                 // segments that one step looks at at most; default 256
	Pace   *pace.Pacer            // of what is written; repair's, so that both share a rate
	Free   func() (uint64, error) // bytes that this node has left

	// Allotted returns what site policies give a group in place of Policy; nil, and a nil result: nothing.
	Allotted func(*catalog.Catalog, *catalog.Group) (*timeline.Policy, error)
	// Leader returns the cluster's leader, which prunes locked groups, or "" if there is none.
	Leader func() redoubt.NodeID
	// Collect frees the shards on this node that are no longer needed.
	Collect func(context.Context) error
	// MoveLoss is called before the lost writes of some segments or packs pass to the packs with these ordinals.
	MoveLoss func(ctx context.Context, g *catalog.Group, from []catalog.Segment, to []uint64) error
	// Packed, if set, is told how many bytes of a group have moved from segments into packs.
	Packed func(id redoubt.GroupID, bytes uint64)

	Packs       PackStore        // nil: nothing is compacted
	Views       *view.Reader     // required with Packs
	RegionBytes uint64           // see DESIGN.md; default 128 MiB
	Now         func() time.Time // default time.Now

	Uptime func() time.Duration // a monotonic clock; by default that of this process
}

// Thinner thins the history of the groups that this node owns, as their policies
// say, and tells what a policy holds, would drop and would cost. Methods may be
// called concurrently.
type Thinner struct {
	o   Options
	ctx context.Context // ends the work

	retaining waitlock.Mutex // one pass at a time

	floor atomic.Pointer[func(catalog.Group) (redoubt.LSN, bool)] // see KeepFrom

	spaceLeft atomic.Int64 // see SpaceLeft
	downSince sync.Map     // by node, the Uptime from which it has been down

	mu    sync.Mutex
	stuck map[redoubt.GroupID]error // why a group's history is not thinned
}

// New returns the Thinner of a node; what it does ends with ctx.
func New(ctx context.Context, o Options) *Thinner {
	o.Batch = cmp.Or(o.Batch, 256)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Uptime == nil {
		o.Uptime = uptime.Now
	}
	return &Thinner{o: o, ctx: ctx, stuck: map[redoubt.GroupID]error{}}
}

// KeepFrom makes pruning keep the points of a group's current epoch from the LSN on that floor returns, if any.
func (th *Thinner) KeepFrom(floor func(catalog.Group) (redoubt.LSN, bool)) { th.floor.Store(&floor) }

// Serve registers what other nodes may call.
func (th *Thinner) Serve() {
	th.o.Peers.Handle(methodLeases, th.serveLeases)
	th.o.Peers.Handle(methodSpace, th.serveSpace)
	th.o.Peers.Handle(methodCollect, th.serveCollect)
	th.o.Peers.Handle(methodRetain, th.serveRetain)
	th.o.Peers.Handle(methodCompact, th.serveCompact)
}

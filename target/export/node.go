package export

import (
	"context"
	"iter"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
)

// node is what all parts of a Manager share: its options and lifetime, the locks of the groups, and
// common requests to the catalog.
type node struct {
	o   Options
	ctx context.Context // ends with Close
	end context.CancelFunc
	wg  sync.WaitGroup

	complaints complaint.Causes // of what is tried again every second
	busy       sync.Map         // by group: a channel that is full while an operation on the group runs
}

// propose proposes cmd and returns the group as it is after it.
func (nd *node) propose(ctx context.Context, g catalog.Group, cmd catalog.Command) (catalog.Group, error) {
	if _, err := nd.o.Node.Propose(ctx, cmd); err != nil {
		return catalog.Group{}, err
	}
	return nd.group(ctx, g.ID)
}

// lock waits until no other operation runs on the group.
func (nd *node) lock(ctx context.Context, id redoubt.GroupID) (unlock func(), err error) {
	held, _ := nd.busy.LoadOrStore(id, make(chan struct{}, 1))
	ch := held.(chan struct{})
	select {
	case ch <- struct{}{}:
		return func() { <-ch }, nil
	case <-ctx.Done():
		return nil, &redoubt.Error{Op: "wait for the running operation on group", Object: string(id), Err: ctx.Err()}
	}
}

// withoutLock lets other operations on a group run during wait. The caller holds the group's lock, and
// holds it again afterwards.
func (nd *node) withoutLock(id redoubt.GroupID, wait func()) {
	held, _ := nd.busy.Load(id)
	ch := held.(chan struct{})
	<-ch
	defer func() { ch <- struct{}{} }()
	wait()
}

// group reads the group from a catalog that is at least as new as the call.
func (nd *node) group(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	return nd.o.Store.History().CurrentGroup(ctx, id)
}

// specAt completes s as the spec of a new instance over a point of g, whose last write was made at when.
func (nd *node) specAt(g catalog.Group, point redoubt.Position, when time.Time, s Spec) Spec {
	s.Version, s.Group, s.UUID, s.Disks = specVersion, g.ID, g.UUID, nd.o.Node.Catalog().DisksAt(g.ID, point)
	s.Point, s.Epoch, s.Time, s.Created = point, point.Epoch, when, nd.o.Now()
	byPolicy := nd.o.Hydrate == HydrateAll && s.Check == ""
	if s.Kind == KindFailover {
		s.Epoch, byPolicy = g.Epoch, byPolicy || nd.o.Hydrate == HydrateFailover
	}
	s.Hydrate = s.Hydrate || byPolicy
	return s
}

func (nd *node) dir(s Spec) string { return filepath.Join(nd.o.Dir, string(s.Group), s.ID) }

// changes yields the catalog at once, and again after each change, until ctx is done.
func (nd *node) changes(ctx context.Context) iter.Seq[*catalog.Catalog] {
	return func(yield func(*catalog.Catalog) bool) {
		for first := true; first || ctx.Err() == nil; first = false {
			c := nd.o.Node.Catalog()
			changed := c.Changed()
			if !yield(c) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// misplaced reports whether dir is a folder that an operator has copied or renamed.
func (nd *node) misplaced(dir string, s Spec) bool {
	return dir != nd.dir(s) || s.Kind == KindFailover && s.ID != ProductionID(s.Epoch)
}

// reversesByItself reports whether g waits for the reverse replication that follows a planned failover.
func (nd *node) reversesByItself(g catalog.Group) bool {
	return g.State == catalog.StateFailedOver && nd.o.Node.Catalog().PlannedEpoch(g.ID) == g.Epoch && g.SourceAddr != ""
}

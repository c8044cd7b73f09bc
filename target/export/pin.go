package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/branchpin"
	"github.com/redoubt-dr/redoubt/timeline"
)

const unpinTimeout = 10 * time.Second

// pin keeps the point of a test failover in the catalog as long as the test is
// there, also while its node is down. Production needs no pin: the catalog
// keeps the point that was promoted.
func (nd *node) pin(ctx context.Context, s *Spec) error {
	return nd.setPin(ctx, catalog.SetPin{Group: s.Group, Pin: timeline.Pin{Name: s.ID, Kind: timeline.PinExport,
		Position: s.Point, Time: s.Time.UnixNano(), By: string(nd.o.ID)}})
}

// setPin sets a pin, from the group's reserve if its other pins are used up. The ordinary command
// comes first because the reserve needs all nodes to be upgraded.
func (nd *node) setPin(ctx context.Context, c catalog.SetPin) error {
	_, err := nd.o.Node.Propose(ctx, c)
	if errors.Is(err, redoubt.ErrInvalid) && len(nd.o.Node.Catalog().Retention(c.Group).Pins) >= catalog.MaxPins {
		_, err = nd.o.Node.Propose(ctx, catalog.SetReservedPin(c))
	}
	return err
}

// unpin ends that. A pin that is left behind because the cluster does not
// answer is shown by `redoubt retention show`, and ended by unpin.
func (nd *node) unpin(s *Spec) error {
	ctx, cancel := context.WithTimeout(nd.ctx, unpinTimeout)
	defer cancel()
	return nd.removePin(ctx, s.Group, s.ID)
}

// removePin removes a pin if it exists.
func (nd *node) removePin(ctx context.Context, id redoubt.GroupID, name string) error {
	_, err := nd.o.Node.Propose(ctx, catalog.RemovePin{Group: id, Name: name})
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}

// pinBranch keeps the point that an orphan tail begins at, so that the tail can
// be opened for as long as the source keeps it.
func (nd *node) pinBranch(ctx context.Context, id redoubt.GroupID, name string, at redoubt.Position) error {
	return nd.setPin(ctx, catalog.SetPin{Group: id, Pin: timeline.Pin{Name: name, Kind: timeline.PinOperator, Position: at, Time: nd.o.Now().UnixNano(), By: string(nd.o.ID)}})
}

// UnpinBranch ends that, when the branch has been dropped.
func (nd *node) UnpinBranch(ctx context.Context, id redoubt.GroupID, branch string) error {
	names := branchpin.Names(branch)
	return errors.Join(nd.removePin(ctx, id, names[0]), nd.removePin(ctx, id, names[1]))
}

func branchPin(branch string) string { return branchpin.Names(branch)[0] }

// keepReplaced is how long the last point of a replaced history is kept at least. A longer deletion
// delay takes its place, or a rollback would be a faster way to delete data.
const keepReplaced = 7 * timeline.Day

// pinReplaced pins the group's newest point before another one is promoted, unless the policy keeps
// it long enough. A branch ages by the time of its writes, which may be long past.
func (nd *node) pinReplaced(ctx context.Context, id redoubt.GroupID, promoted redoubt.Position) error {
	keep := keepReplaced
	if nd.o.DeletionDelay != nil {
		keep = max(keep, nd.o.DeletionDelay())
	}
	c, until := nd.o.Node.Catalog(), nd.o.Now().Add(keep)
	g, _ := c.Group(id)
	if g.Written(g.Committed) == promoted {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, searchLimit)
	defer cancel()
	newest, written, err := nd.o.Store.History().Resolve(ctx, id, timeline.PointSpec{})
	if keptUntil := written.Add(c.Retention(id).Policy.Longest()); err != nil || g.Written(newest) == promoted || keptUntil.After(until) {
		return err
	}
	return nd.setPin(ctx, catalog.SetPin{Group: id, Pin: timeline.Pin{Name: fmt.Sprintf("replaced-%d-%d", newest.Epoch, newest.LSN), Kind: timeline.PinOperator,
		Position: newest, Time: written.UnixNano(), Until: until.UnixNano(), By: string(nd.o.ID)}})
}

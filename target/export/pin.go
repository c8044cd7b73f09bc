package export

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/branchpin"
)

const unpinTimeout = 10 * time.Second

// pin keeps the point of a test failover in the catalog as long as the test is
// there, also while its node is down. Production needs no pin: the catalog
// keeps the point that was promoted.
func (nd *node) pin(ctx context.Context, s *Spec) error {
	return nd.setPin(ctx, catalog.SetPin{Group: s.Group, Pin: catalog.Pin{Name: s.ID, Kind: catalog.PinExport,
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
	return nd.setPin(ctx, catalog.SetPin{Group: id, Pin: catalog.Pin{Name: name, Kind: catalog.PinOperator, Position: at, Time: nd.o.Now().UnixNano(), By: string(nd.o.ID)}})
}

// UnpinBranch ends that, when the branch has been dropped.
func (nd *node) UnpinBranch(ctx context.Context, id redoubt.GroupID, branch string) error {
	names := branchpin.Names(branch)
	return errors.Join(nd.removePin(ctx, id, names[0]), nd.removePin(ctx, id, names[1]))
}

func branchPin(branch string) string { return branchpin.Names(branch)[0] }

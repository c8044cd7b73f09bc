package target

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/branchpin"
	"github.com/redoubt-dr/redoubt/timeline"
)

// hostPinLimit is the number of a group's pins from which its host can add none. It leaves room for
// the operator's pins and holds, whatever the host asks for.
const hostPinLimit = catalog.MaxPins / 2

// pinForHost keeps the point on which the group's host is about to base a branch.
func (c *comparer) pinForHost(ctx context.Context, g *catalog.Group, branch string, at redoubt.Position) (err error) {
	if n := len(c.catalog.Retention(g.ID).Pins); n >= hostPinLimit {
		return fmt.Errorf("the group already has %d pins: %w", n, redoubt.ErrState)
	}
	for _, name := range branchpin.Names(branch) {
		pin := timeline.Pin{Name: name, Kind: timeline.PinOperator, Position: at, Time: c.now().UnixNano(), By: catalog.SourceWriter(g.Source)}
		if err = c.propose(ctx, catalog.SetPin{Group: g.ID, Pin: pin}); !errors.Is(err, redoubt.ErrExists) {
			break
		}
	}
	return err
}

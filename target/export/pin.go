package export

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

const unpinTimeout = 10 * time.Second

// pin keeps the point of a test failover in the catalog as long as the test is
// there, also while its node is down. Production needs no pin: the catalog
// keeps the point that was promoted.
func (m *Manager) pin(ctx context.Context, s *Spec) error {
	return m.setPin(ctx, catalog.SetPin{Group: s.Group, Pin: catalog.Pin{Name: s.ID, Kind: catalog.PinExport,
		Position: s.Point, Time: s.Time.UnixNano(), By: string(m.o.ID)}})
}

// setPin sets a pin, from the group's reserve if its other pins are used up. The ordinary command
// comes first because the reserve needs all nodes to be upgraded.
func (m *Manager) setPin(ctx context.Context, c catalog.SetPin) error {
	_, err := m.o.Node.Propose(ctx, c)
	if errors.Is(err, redoubt.ErrInvalid) && len(m.o.Node.Catalog().Retention(c.Group).Pins) >= catalog.MaxPins {
		_, err = m.o.Node.Propose(ctx, catalog.SetReservedPin(c))
	}
	return err
}

// unpin ends that. A pin that is left behind because the cluster does not
// answer is shown by `redoubt retention show`, and ended by unpin.
func (m *Manager) unpin(s *Spec) error {
	ctx, cancel := context.WithTimeout(m.ctx, unpinTimeout)
	defer cancel()
	return m.removePin(ctx, s.Group, s.ID)
}

// removePin removes a pin if it exists.
func (m *Manager) removePin(ctx context.Context, id redoubt.GroupID, name string) error {
	_, err := m.o.Node.Propose(ctx, catalog.RemovePin{Group: id, Name: name})
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}

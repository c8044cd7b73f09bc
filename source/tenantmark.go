package source

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

const tenantMarksKey = "tenant-marks"

// Head returns the position of the group's last record.
func (p Premises) Head() redoubt.Position { return p.journal.Head() }

// Mark places a durable, crash-consistent bookmark for the tenant's own use. It does not count
// among the bookmarks in the group's status.
func (p Premises) Mark(ctx context.Context, name string) (redoubt.Position, error) {
	if err := p.bookmarks.mayMark(name); err != nil {
		return redoubt.Position{}, err
	}
	b, err := p.kind.mark(ctx, redoubt.Bookmark{Name: name})
	return b.Position, err
}

// SaveMarkState is like Keep, for a second value: what the tenant knows about its marks.
func (p Premises) SaveMarkState(state []byte) error { return p.journal.PutState(tenantMarksKey, state) }

// MarkState returns what SaveMarkState was given last, or nothing.
func (p Premises) MarkState() ([]byte, error) {
	state, _, err := p.journal.State(tenantMarksKey)
	return state, err
}

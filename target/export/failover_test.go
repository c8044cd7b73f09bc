package export

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestConditionalCancelSeesALateWrite(t *testing.T) {
	s := newOneNode(t)
	in, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	_, err = s.m.cancelIf(t.Context(), "g", func() {}, func(catalog.Group) error {
		if in.Head().LSN != in.Point.LSN {
			return redoubt.ErrState
		}
		s.write(in, 0, 'a')
		return nil
	})
	if !errors.Is(err, redoubt.ErrState) || s.group().Epoch != in.Epoch {
		t.Fatalf("the cancel was not refused: %v", err)
	}
	s.write(in, 1, 'b')
	s.expect(in, "ab.")
}

package export

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestNodeWithoutKeyFencesNothing(t *testing.T) {
	s := newOneNode(t)
	s.keys.missing.Store(true)
	if err := s.m.CheckNewest(t.Context(), s.group(), false); !errors.Is(err, secret.ErrNoKey) {
		t.Errorf("the check for a planned failover returned %v", err)
	}
	_, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{AllowUnreadable: true})
	if epoch := s.group().Epoch; !errors.Is(err, secret.ErrNoKey) || epoch != 1 {
		t.Errorf("the failover returned %v, and the group is in epoch %d", err, epoch)
	}
}

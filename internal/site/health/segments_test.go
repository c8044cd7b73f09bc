package health

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func TestLostSegments(t *testing.T) {
	for _, c := range []struct {
		state  string
		writer states.Writer
		want   *Kind
	}{
		{states.Protected, "source/db1", SegmentsLost},
		{states.Paused, "source/db1", SegmentsLost},
		{states.FailoverCommitPending, "target/t1", SegmentsLostUncommitted},
		{states.FailedOver, "target/t1", SegmentsLostFailedOver},
		{states.Paused, "target/t1", SegmentsLostFailedOver},
	} {
		if got := LostSegments("db", c.state, c.writer, 1, 2); got != c.want.For("db", 1, 2) {
			t.Errorf("%s, written by %s: the hint is %q", c.state, c.writer, got.Hint)
		}
	}
}

package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// A node that could not open the newest point says so before anybody wants it, and
// when it could again.
func TestNewestPointIsTried(t *testing.T) {
	s := newSiteWith(t, 3, coldCaches)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.write(20)
	src.shipped()
	s.whole(src.group)
	_ = stop()
	left := s.nodes[0]
	s.eventually("a trial", func() bool {
		left.store.trialMu.Lock()
		defer left.store.trialMu.Unlock()
		return !left.store.trials[src.group].next.IsZero()
	})
	if err := left.store.Unreadable(src.group); err != nil {
		t.Fatal(err)
	}
	s.nodes[1].stop()
	s.nodes[2].stop()
	s.eventually("two of three nodes are missed", func() bool { return left.store.Unreadable(src.group) != nil })
	s.nodes[1].start()
	s.eventually("one is back", func() bool { return left.store.Unreadable(src.group) == nil })
}

package export

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestHoldsDoNotBlockTestFailovers(t *testing.T) {
	s := newOneNode(t)
	node, at := s.options.Node, s.group().Committed
	var holds errgroup.Group
	holds.SetLimit(64)
	for i := range catalog.MaxPins {
		holds.Go(func() error {
			_, err := node.Propose(t.Context(), catalog.SetPin{Group: "g", Pin: timeline.Pin{Name: fmt.Sprint("hold", i), Kind: timeline.PinHold, Position: at, Until: 1 << 62}})
			return err
		})
	}
	s.check(holds.Wait())
	latest, err := timeline.ParsePoint("latest")
	s.check(err)
	in, err := s.m.Test(t.Context(), "g", latest, Choices{})
	s.check(err)
	s.check(s.m.pinBranch(t.Context(), "g", branchPin("1-after-1"), at))
	if n := len(node.Catalog().Retention("g").Pins); n != catalog.MaxPins+2 {
		t.Errorf("%d pins: the test failover or the branch has none", n)
	}
	_, _, err = s.m.Cleanup("g", in.ID)
	s.check(err)
}

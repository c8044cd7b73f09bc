package target

import (
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
)

// A source that was failed over and back comes to a secondary that knows nothing
// of that: one without a point begins after its epoch, with a whole copy; one that was put
// back to a copy keeps its points and compares.
func TestSourceOfALaterEpoch(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	src.write(50)
	later := func() error {
		t.Helper()
		noErr(t, src.j.SetEpoch(src.j.Epoch()+2))
		src.lin = append(src.lin, redoubt.Fork{Epoch: src.j.Epoch(), Parent: src.lin.Current(), At: src.j.Head().LSN})
		src.write(5)
		stop := src.run()
		s.eventually("an answer", func() bool {
			select {
			case <-src.ended:
				return true
			default:
				return false
			}
		})
		return stop()
	}
	var fenced *ship.FencedError
	if err := later(); !errors.As(err, &fenced) || fenced.Welcome.Anew != 4 || fenced.Welcome.Writer != "source/web1" {
		t.Fatalf("nothing is stored: %v", err)
	}
	noErr(t, src.j.Reset(redoubt.Position{Epoch: 4})) // as the source does then
	src.lin = fenced.Welcome.Lineage
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	at := src.snap()

	var lost *ship.LostError
	if err := later(); !errors.As(err, &lost) || !strings.Contains(lost.Welcome.Lost, "restored from an older backup") {
		t.Fatalf("there are points: %v", err)
	}
	known := s.nodes[0].node.Catalog()
	if g, _ := known.Group(src.group); g.State != catalog.StateResyncRequired || g.Committed != (redoubt.Position{Epoch: 6, LSN: at}) {
		t.Fatalf("%s, %s is stored", g.State, g.Committed)
	}
	src.checkAll(4)
	_, err := s.nodes[1].store.Resync(t.Context(), src.group, "")
	noErr(t, err)
	if w, err := src.greet(func(*ship.Hello) {}); err != nil || w.Epoch != 7 || w.Compare != (redoubt.Position{Epoch: 6, LSN: at}) {
		t.Errorf("%+v, %v", w, err)
	}
}

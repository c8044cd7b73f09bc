package systest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// Two of three nodes are lost for good, and with them all that was stored. New nodes take
// new writes, but no point can be read: both sites say so, and their hint leads out of it.
func TestLostSegmentsAreSaidAndShippedAgain(t *testing.T) {
	b := newBed(t)
	b.settled()
	last := b.site.Targets[0]
	b.whole(last)
	for _, lost := range []*site.Node{b.site.Targets[1], b.site.Targets[2]} {
		lost.Kill()
		b.must(b.site.Forget(lost))
	}
	b.must(last.Stop(time.Minute))
	_, err := b.site.Run(b.ctx, "node", "alone", filepath.Join(last.Dir, "data"), "--others-are-lost")
	b.must(err)
	b.must(last.Start())
	b.healthSays(last, "redundancy", "segments are lost")
	b.add(last)
	b.add(last)
	b.change(5)
	b.safe()
	b.healthSays(last, "unreadable", "redoubt resync")
	b.healthSays(b.site.Source, "unreadable", "redoubt resync")

	b.must(b.site.Call(b.ctx, last, nil, "resync", groupName, "--wait"))
	b.sameAtBothSites()
	b.healthIs(b.site.Source, "Normal", "")
	b.must(b.site.Call(b.ctx, last, nil, "retention", "accept-loss", groupName))
	b.healthIs(last, "Normal", "")
}

// healthSays waits until the node has the reason, with these words in its text or its hint.
func (b *bed) healthSays(n *site.Node, code, words string) {
	b.Helper()
	b.wait(n, fmt.Sprintf("%s to say %q", n.Name, words), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		for _, r := range g.GetHealth().GetReasons() {
			if r.Code == code && strings.Contains(r.Text+r.Hint, words) {
				return nil
			}
		}
		return fmt.Errorf("%v", g.GetHealth())
	})
}

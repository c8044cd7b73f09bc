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

// Two of three nodes are lost for good, and with them all that was stored. No point can be
// read until the host is back, and has sent its disks again.
func TestLostSegmentsAreSaidAndShippedAgain(t *testing.T) {
	b := newBed(t)
	b.settled()
	last := b.site.Targets[0]
	b.whole(last)
	b.must(b.site.Source.Stop(time.Minute))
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
	b.healthSays(last, "unreadable", "redoubt resync")
	b.healthSays(last, "healing", "has been asked to send")

	b.must(b.site.Source.Start())
	b.healthSays(last, "redundancy", "the newest point is intact")
	b.sameAtBothSites()
	points := b.points()
	if !points[0].Unreadable || points[len(points)-1].Unreadable {
		t.Errorf("the oldest point must be marked as unreadable, and the newest must not: %v", points)
	}
	c := b.dialNode()
	defer c.Close()
	for _, p := range []*adminv1.Point{points[0], points[len(points)-1]} {
		r, err := c.ResolvePoint(b.ctx, &adminv1.ResolvePointRequest{Group: groupName, Point: pointPosition(p).String()})
		if b.must(err); (len(r.Warnings) > 0) != p.Unreadable {
			t.Errorf("the point %v has the warnings %q", p, r.Warnings)
		}
	}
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

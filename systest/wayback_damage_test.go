package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// What redoubt verify has found wrong at the primary is in no journal. The way back mends
// it all the same, whether it was found before the failover or after it.
func TestWayBackToADamagedDisk(t *testing.T) {
	for _, found := range []string{"before", "after"} {
		t.Run(found, func(t *testing.T) {
			b := newBed(t)
			b.settled()
			prod := b.site.Targets[0]
			if found == "before" {
				b.damageFound()
			}
			b.must(b.site.Call(b.ctx, prod, nil, "failover", "unplanned", groupName))
			b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
			b.fenced()
			b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
			if found == "after" { // the proof may repair it before a verification sees it
				b.damage()
			}
			b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
			b.inStateAt(b.site.Source, "Protected")
			b.savedBranch()
			if b.sameAtBothSites(); t.Failed() {
				return
			}
			b.wait(prod, "the difference to be over", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
				if v := g.GetVerify().GetLast(); v == nil || v.DifferingBlocks > 0 {
					return fmt.Errorf("%v", v)
				}
				return nil
			})
		})
	}
}

// damage changes blocks of an image while the source is stopped.
func (b *bed) damage() {
	b.Helper()
	b.must(b.site.Source.Stop(time.Minute))
	b.spoilBlocks(20)
	b.must(b.site.Source.Start())
}

// damageFound changes blocks of an image at the source, and has redoubt verify find it.
func (b *bed) damageFound() {
	b.Helper()
	b.damage()
	b.wait(b.site.Source, "verify to find the damage", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		if err := b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName); err == nil || !strings.Contains(err.Error(), "KiB differ") {
			return fmt.Errorf("it says: %v", err)
		}
		return nil
	})
}

package source

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/ship"
)

// The site loses only data of vda, and knows no checksums.

func (s *cutSite) lose(e redoubt.Extent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost = extents.Union(append(s.lost, e))
}

// overwriteLost is called with mu held.
func (s *cutSite) overwriteLost(disk string, e redoubt.Extent) {
	var rest []redoubt.Extent
	for _, l := range s.lost {
		rest = append(rest, extents.Without(l, []redoubt.Extent{e})...)
	}
	if disk == "vda" {
		s.lost = rest
	}
}

func (st cutStream) Troubles() []ship.Trouble {
	st.site.mu.Lock()
	defer st.site.mu.Unlock()
	if len(st.site.lost) == 0 {
		return nil
	}
	return []ship.Trouble{{Code: health.Healing.Code}}
}

func (im cutImage) LostWrites(_ context.Context, d redoubt.Disk, _, _ uint64) (list []compare.LostWrite, next uint64, _ error) {
	for _, e := range im.lost {
		if d.Name == "vda" {
			list = append(list, compare.LostWrite{Lost: []redoubt.Extent{e}})
		}
	}
	return list, d.Size, nil
}

func TestCaptureHealsTheHistory(t *testing.T) {
	for _, live := range []bool{false, true} {
		withCaptureBed(t, &cutSite{}, func(b *captureBed) {
			if live {
				b.stop()
				b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return &serverTenant{vmTenant: vmTenant{Machine: b.vm}} }
				b.start()
				b.settle()
			}
			b.expectShipped(3*4096, func() {
				b.site.lose(redoubt.Extent{Off: 1 << 20, Len: 8192})
				b.site.lose(redoubt.Extent{Off: 3 << 19, Len: 512})
			})
			if left := (cutStream{site: b.site}).Troubles(); left != nil {
				b.Error("data is still lost")
			}
		})
	}
}

func TestDiskThatIsNotTrustedDoesNotHeal(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		v := b.group.verify
		b.must(v.reportDamage(redoubt.Position{Epoch: 1}, "it was dropped", v.allDisks()...))
		b.expectShipped(0, func() { b.site.lose(redoubt.Extent{Off: 1 << 20, Len: 8192}) })
		v.mu.Lock()
		obstacle := v.healing.obstacle
		v.mu.Unlock()
		if !strings.Contains(obstacle, "it was dropped") || !strings.Contains(obstacle, "8192 bytes") {
			b.Errorf("the obstacle is %q", obstacle)
		}
		b.expectShipped(8192, func() {
			b.must(v.acceptDamage())
			time.Sleep(time.Minute)
		})
		if slices.ContainsFunc(v.allDisks(), func(id redoubt.DiskID) bool { return v.trust().Disks[id].State() != trust.Trusted }) {
			b.Errorf("afterwards the trust is %+v", v.trust())
		}
	})
}

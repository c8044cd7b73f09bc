package target

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// After a failover the group's host is fenced, whatever disks it comes back with.
func TestAReinstalledHostIsFenced(t *testing.T) {
	s := newSite(t, 3)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	o := s.owner(src.group)
	g, _ := o.node.Catalog().Group(src.group)
	_, err := o.node.Propose(t.Context(), catalog.Promote{Group: src.group, Kind: catalog.PromoteUnplanned, Point: g.Committed, NewEpoch: 2,
		Writer: catalog.TargetWriter(o.id), Now: time.Now().UnixNano()})
	noErr(t, err)

	h := src.hello()
	h.UUID, h.Epoch, h.Disks = "reinstalled", 1, []redoubt.Disk{{ID: 1, Name: "other", Size: 1 << 30}}
	w, stream, err := o.store.Sink().Hello(t.Context(), pki.Identity{Role: pki.RoleSource, Name: src.name}, h)
	noErr(t, err)
	if !w.Fenced || stream != nil || w.UUID != g.UUID {
		t.Errorf("the host is told %+v", w)
	}
	_, _, err = o.store.Sink().Hello(t.Context(), pki.Identity{Role: pki.RoleSource, Name: "stranger"}, h)
	isErr(t, err, redoubt.ErrExists)
}

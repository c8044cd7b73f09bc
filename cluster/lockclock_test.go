package cluster

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func TestLockClockRunsWithoutOneNodeAndIsNeverFast(t *testing.T) {
	s := newSite(t, 3)
	h := s.leader()
	s.propose(h, catalog.CreateGroup{ID: "g", UUID: "u", Source: "h", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 1 << 20}}, K: 1})
	s.propose(h, catalog.SetLockSettings{Settings: catalog.LockSettings{Max: time.Hour, Grace: time.Second, Interval: time.Second}})
	noErr(t, h.node.RecordUpgrade(t.Context()))
	began := time.Now()
	s.propose(h, catalog.SetLock{Group: "g", Period: time.Hour})
	s.follower().stop()
	s.eventually(func() bool {
		l, _ := h.node.Catalog().Lock("g")
		if now := h.node.Catalog().LockTime(); now > time.Since(began) {
			t.Fatalf("the lock clock shows %s after %s", now, time.Since(began))
		}
		return !l.InGrace()
	}, "the end of the grace period")
}

package catalog

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func (cd *coder) lockSettings(v *LockSettings) {
	cd.span(&v.Max)
	cd.span(&v.Grace)
	cd.span(&v.Interval)
}

// lockTime codes a reading of the lock clock. It is negative for points from before the first lock.
func (cd *coder) lockTime(v *time.Duration) { cd.i64((*int64)(v)) }

func (cd *coder) lockClock(ls *lockState) {
	cd.lockSettings(&ls.settings)
	cd.lockTime(&ls.clock)
	list(cd, &ls.waited, maxNodes, "number of nodes", cd.nodeID)
}

// locks writes nothing for a site that has never used locks, so older versions can read its snapshots.
func (w *snapshotWriter) locks(s *state) {
	ls := &s.locks
	if ls.clock != 0 || len(ls.waited) > 0 || ls.settings != DefaultLockSettings() {
		w.record(recLockClock, func(cd *coder) { cd.lockClock(ls) })
	}
	for _, id := range slices.Sorted(maps.Keys(ls.of)) {
		w.ofGroup(recLock, id, func(cd *coder) { cd.lock(ls.of[id]) })
	}
}

func (s *state) loadLockClock(cd *coder) {
	cd.lockClock(&s.locks)
	if (SetLockSettings{s.locks.settings}).check() != nil {
		cd.bad("the settings of retention locks are invalid")
	}
}

func (cd *coder) lock(l *Lock) {
	cd.span(&l.Period)
	cd.span(&l.Firm)
	cd.lockTime(&l.GraceEnds)
	cd.str(&l.By, maxAddr, "name")
	cd.lockTime(&l.Active)
	cd.pos(&l.Final)
	list(cd, &l.Tiers, maxLockTiers, "number of tiers", cd.lockTier)
}

func (cd *coder) lockTier(t *timeline.LockTier) {
	cd.span(&t.Step)
	cd.span(&t.For)
	cd.span(&t.Firm)
	cd.pos(&t.Seen)
	var last redoubt.Position
	list(cd, &t.Points, math.MaxInt32, "number of locked points", func(p *timeline.LockedPoint) {
		cd.pos(&p.Position)
		cd.lockTime(&p.At)
		if p.Position.IsZero() || p.Position.Compare(last) <= 0 {
			cd.bad("the locked recovery points are out of order")
		}
		last = p.Position
	})
}

func (s *state) loadLock(cd *coder) {
	id, l := read(cd.groupID), read(cd.lock)
	if n := len(l.Tiers); n == 0 || l.Tiers[n-1].Step == 0 || !isFirstRecord(s, s.locks.of, id) {
		cd.bad("a retention lock record is invalid or belongs to an unknown group")
	}
	s.locks.of[id] = &l
}

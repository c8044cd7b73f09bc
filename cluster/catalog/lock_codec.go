package catalog

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

func (e *encoder) lockSettings(v LockSettings) {
	e.uvar(uint64(v.Max))
	e.uvar(uint64(v.Grace))
	e.uvar(uint64(v.Interval))
}

func (d *decoder) lockSettings() LockSettings {
	return LockSettings{Max: d.span(), Grace: d.span(), Interval: d.span()}
}

// lockTime reads a reading of the lock clock. It is negative for points from before the first lock.
func (d *decoder) lockTime() time.Duration { return time.Duration(d.i64()) }

// locks writes nothing for a site that has never used locks, so older versions can read its snapshots.
func (w *snapshotWriter) locks(s *state) {
	ls := &s.locks
	if ls.clock != 0 || len(ls.waited) > 0 || ls.settings != DefaultLockSettings() {
		w.record(recLockClock, func(e *encoder) { e.lockSettings(ls.settings); e.i64(int64(ls.clock)); e.nodeIDs(ls.waited) })
	}
	for _, id := range slices.Sorted(maps.Keys(ls.of)) {
		w.record(recLock, func(e *encoder) { e.str(string(id)); e.lock(ls.of[id]) })
	}
}

func (s *state) loadLockClock(d *decoder) {
	ls := &s.locks
	ls.settings, ls.clock = d.lockSettings(), d.lockTime()
	for range d.count(maxNodes, "number of nodes") {
		ls.waited = append(ls.waited, d.nodeID())
	}
	if (SetLockSettings{ls.settings}).check() != nil {
		d.bad("the settings of retention locks are invalid")
	}
}

func (e *encoder) lock(l *Lock) {
	e.uvar(uint64(l.Period))
	e.uvar(uint64(l.Firm))
	e.i64(int64(l.GraceEnds))
	e.str(l.By)
	e.i64(int64(l.Active))
	e.pos(l.Final)
	e.uvar(uint64(len(l.Tiers)))
	for _, t := range l.Tiers {
		e.uvar(uint64(t.Step))
		e.uvar(uint64(t.For))
		e.uvar(uint64(t.Firm))
		e.pos(t.Seen)
		e.uvar(uint64(len(t.Points)))
		for _, p := range t.Points {
			e.pos(p.Position)
			e.i64(int64(p.At))
		}
	}
}

func (s *state) loadLock(d *decoder) {
	id := d.groupID()
	l := &Lock{Period: d.span(), Firm: d.span(), GraceEnds: d.lockTime(), By: d.str(maxAddr, "name"), Active: d.lockTime(), Final: d.pos()}
	for range d.count(maxLockTiers, "number of tiers") {
		t := timeline.LockTier{Step: d.span(), For: d.span(), Firm: d.span(), Seen: d.pos()}
		for range d.count(math.MaxInt32, "number of locked points") {
			p := timeline.LockedPoint{Position: d.pos(), At: d.lockTime()}
			if !isNew(&t, p.Position) {
				d.bad("the locked recovery points are out of order")
				return
			}
			t.Points = append(t.Points, p)
		}
		l.Tiers = append(l.Tiers, t)
	}
	if n := len(l.Tiers); n == 0 || l.Tiers[n-1].Step == 0 || s.groups[id] == nil || s.locks.of[id] != nil {
		d.bad("a retention lock record is invalid or belongs to an unknown group")
	}
	s.locks.of[id] = l
}

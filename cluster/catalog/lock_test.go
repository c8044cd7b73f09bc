package catalog

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// tick advances the lock clock n times by its interval.
func (m *machine) tick(n int) {
	m.t.Helper()
	for range n {
		from, interval := m.s.locks.clock, m.s.locks.interval()
		m.must(TickLockClock{Node: "n1", From: from, Waited: interval})
		m.must(TickLockClock{Node: "n2", From: from, Waited: interval})
	}
}

func (m *machine) lockedPoints() []redoubt.Position { return m.s.locks.of["g"].Points() }

// lockedHour returns a machine whose group g has an hour of history and a firm lock of 40 minutes.
func lockedHour(t testing.TB) *machine {
	m := newMachine(t, 3)
	m.aged("g")
	m.must(AddMarks{Group: "g", Marks: []timeline.Bookmark{{Position: redoubt.Position{Epoch: 1, LSN: 455}, Time: 45 * 60 * second, Bookmark: redoubt.Bookmark{Name: "b"}}}})
	m.must(SetLockSettings{LockSettings{Max: timeline.Day, Interval: time.Minute}})
	m.must(SetLock{Group: "g", Period: 40 * time.Minute, By: "ann"})
	return m
}

// pruneAll is a pass that keeps only the newest point of epoch 1, and the points in keep.
func pruneAll(m *machine, keep ...redoubt.Position) BeginPlan {
	g, r := m.group("g"), m.s.retention("g")
	c := TrackChange{Epoch: 1, Horizon: 600, HorizonTime: (59*60 + 54) * second}
	for _, p := range keep {
		if p.LSN < c.Horizon {
			c.Keep = append(c.Keep, timeline.Kept{LSN: p.LSN, Time: m.s.timeAt(&g, p)})
		}
	}
	return BeginPlan{Group: "g", OwnerTerm: g.OwnerTerm, ID: r.Plans + 1, Gen: r.Gen, Now: r.Clock, Changes: []TrackChange{c}}
}

// TestNoCommandHarmsLockedPoints tries each kind of command, in its most harmful forms, against a
// locked group in several states. A new kind fails the test until it is listed here.
func TestNoCommandHarmsLockedPoints(t *testing.T) {
	at := func(l redoubt.LSN) redoubt.Position { return redoubt.Position{Epoch: 1, LSN: l} }
	renewed := createG("g")
	renewed.UUID = "other"
	attempts := func(m *machine) []Command {
		g := m.group("g")
		next, term := g.Epoch+1, g.OwnerTerm
		baseline := seg(g, m.s.history("g", g.Epoch).len(), g.Committed.LSN+1, g.Committed.LSN+5)
		baseline.FirstTime, baseline.LastTime, baseline.Baseline = 1<<62, 1<<62, baseline.Last
		return append(jobCommands(g),
			SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Second}}, AdvanceClock{Group: "g", To: 1 << 62, Confirm: true},
			pruneAll(m), AdvancePlan{Group: "g", OwnerTerm: term, ID: 1},
			carryOut(g, OpUnprotect), carryOut(g, OpDeletePoints), carryOut(g, OpProtect), EraseDone{Group: "g", UUID: g.UUID, Node: "n1"},
			ForgetGroup{Group: "g", UUID: g.UUID}, renewed, RenewGroup(renewed), CreateSmallGroup{Group: renewed, Renew: true},
			UpdateGroup{Group: "g", Disks: g.Disks[:1]}, batch(g, baseline),
			HidePoints{Group: "g", Epoch: g.Epoch, OwnerTerm: term, After: 599, Whole: 601}, RevealEpoch{Group: "g", Epoch: g.Epoch},
			OpenGap{Group: "g", Epoch: g.Epoch, OwnerTerm: term, After: 1, Cause: timeline.GapOverflow},
			OpenGap{Group: "g", Epoch: g.Epoch, OwnerTerm: term, After: g.Committed.LSN, Cause: timeline.GapOverflow},
			BeginHandover{ID: "n1", Successor: "n2"},
			HandOverLost{Node: "n2", Shards: []ShardOf{{ShardRef{Group: "g", Epoch: 1}, 5}}},
			FinishHandover{ID: "n1"},
			SetCuts{Group: "g", Epoch: g.Epoch, Only: true},
			PromoteAny{Group: "g", Kind: PromoteUnplanned, Point: redoubt.Position{Epoch: 1, LSN: g.Baseline}, NewEpoch: g.Epoch + 1, Writer: "target/n1"},
			PromoteAny{Group: "g", Kind: PromoteChange, Point: redoubt.Position{Epoch: 1, LSN: g.Baseline}, NewEpoch: g.Epoch + 1, Writer: "target/n1"},
			MoveProduction{Group: "g", Head: g.Committed, To: "n2", Force: true, Document: Document{Kind: "k", Name: "n"}},
			ResumeProduction{Group: "g", Head: g.Committed, To: "n2", Force: true, Document: Document{Kind: "k", Name: "n"}},
			MoveGroup{Group: "g", NewEpoch: next, Source: "host2"},
			BeginResync{Group: "g", NewEpoch: next}, RequireResync{Group: "g", Epoch: g.Epoch, Reason: "r"}, SetLives{Group: "g", Resync: next},
			FollowEpoch{Group: "g", Epoch: g.Epoch, Source: g.Epoch + 5, Reason: "r"},
			carryOut(g, OpUnplannedFailover), carryOut(g, OpChangeRecoveryPoint), carryOut(g, OpCommit), carryOut(g, OpCancel), carryOut(g, OpReverseReplicate),
			NoteDisks{Group: "g", OwnerTerm: term, Events: []DiskEvent{{g.Epoch, 600, redoubt.Disk{ID: 2, Size: 1 << 21}}}},
			ChangeDisks{Group: "g", OwnerTerm: term, Events: []DiskEvent{{g.Epoch, 2, redoubt.Disk{ID: 2}}}},
			NoteSectors{Group: "g", Sectors: Sectors{1: 4096}},
			AddMarks{Group: "g", Marks: []timeline.Bookmark{{Position: at(455), Bookmark: redoubt.Bookmark{Name: "other"}}}},
			SetLock{Group: "g", Period: time.Minute}, WithdrawLock{Group: "g"}, SetLockSettings{LockSettings{Interval: time.Hour}},
			TickLockClock{Node: "n1", From: m.s.locks.clock, Waited: timeline.MaxSpan})
	}
	untried := map[string][]kind{
		"changes neither the history, the disks nor the lock": {kindCheckpoint, kindSetOwner, kindSetState, kindRecordReceipt, kindNameCluster,
			kindSetPin, kindSetReservedPin, kindRemovePin, kindRecordVerification, kindBindJournal, kindCommitSet, kindForgetSets, kindPutCheck,
			kindPutRecoveryPlan, kindStartRun, kindClaimRun, kindAdvanceRun, kindReopenRun, kindPutDocuments},
		"is about shards, which the nodes check before they free any": {kindThinSegments, kindCompact, kindCompactLost, kindShardsStored, kindReportShards, kindAddCopies,
			kindPlanMoves, kindFinishMoves, kindLevelShards, kindPutNode, kindInviteNode, kindAnnounceNode, kindActivateNode, kindDrainNode, kindAbandonNode, kindAbandonSegments, kindRemoveNode},
	}
	view := func(m *machine, points []redoubt.Position) (out []string) {
		c := &Catalog{s: m.s}
		past, _ := c.Timeline("g")
		for _, p := range points {
			l, _ := c.Lock("g")
			out = append(out, fmt.Sprint(p, past.Check(p), c.DisksAt("g", p), l.Has(p), l.Firm))
		}
		return append(out, fmt.Sprint(past.Bookmarks))
	}

	// Try all sequences of two commands, after each of these beginnings.
	covered := map[kind]bool{}
	for _, ops := range [][]Operation{nil, {OpUnprotect}, {OpUnplannedFailover, OpCommit}} {
		start := lockedHour(t)
		start.must(SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Second}})
		start.must(AdvanceClock{Group: "g", To: start.group("g").CommittedTime})
		for _, op := range ops {
			start.must(carryOut(start.group("g"), op))
		}
		points := start.lockedPoints()
		points = []redoubt.Position{points[0], at(455), points[len(points)/2], at(600)}
		want := view(start, points)
		try := func(from *machine, c Command) (*machine, bool) {
			m := &machine{t: t, s: reload(t, from.s), serial: from.serial}
			_, err := m.do(c)
			if got := view(m, points); !slices.Equal(got, want) {
				t.Fatalf("after %v, %+v changed the locked points\nfrom %q\nto   %q", ops, c, want, got)
			}
			covered[c.kind()] = true
			return m, err == nil
		}
		for _, first := range attempts(start) {
			if m, applied := try(start, first); applied {
				for _, second := range attempts(m) {
					try(m, second)
				}
			}
		}
	}
	for _, kinds := range untried {
		for _, k := range kinds {
			covered[k] = true
		}
	}
	for k := range 256 {
		if k := kind(k); !covered[k] && !strings.HasPrefix(k.String(), "Command-") {
			t.Errorf("can %v harm a locked point? Add it to this test", k)
		}
	}
}

func TestPruningMustKeepExactlyTheLockedPoints(t *testing.T) {
	m := lockedHour(t)
	points := m.lockedPoints()
	var want []redoubt.Position
	for l := redoubt.LSN(200); l <= 600; l += 10 { // the end of each minute, from the one 40 minutes ago
		want = append(want, redoubt.Position{Epoch: 1, LSN: l})
	}
	if want = slices.Insert(want, 26, redoubt.Position{Epoch: 1, LSN: 455}); !slices.Equal(points, want) {
		t.Fatalf("locked %v, want %v", points, want)
	}
	m.must(SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Second}})
	m.must(carryOut(m.group("g"), OpUnprotect))
	m.must(AdvanceClock{Group: "g", To: 1 << 62, Confirm: true})
	for i := range len(points) - 1 {
		m.refused(pruneAll(m, slices.Delete(slices.Clone(points), i, i+1)...), redoubt.ErrFenced)
	}
	m.must(pruneAll(m, points...))
}

// Whatever the timestamps say, the lock has a point from each step of its own clock, for as long as promised.
func TestLockIgnoresTimestamps(t *testing.T) {
	for name, stamp := range map[string]func(minute int64) int64{
		"right":  func(i int64) int64 { return (3600 + i*60) * second },
		"frozen": func(int64) int64 { return 3600 * second },
		"racing": func(i int64) int64 { return (1 + i) * int64(8*timeline.Day) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, 3)
			m.protected("g")
			m.must(SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Second, Tiers: []timeline.Tier{{Step: time.Minute, For: 20 * time.Minute}}}})
			m.must(SetLock{Group: "g", Period: 30 * time.Hour})
			if got := m.s.locks.of["g"].Policy(); got != "1m=20m,1h=30h" {
				t.Fatalf("the lock is %s", got)
			}
			m.tick(1)
			const minutes = 33 * 60
			for i := range int64(minutes) { // one write per minute, from LSN 11
				g := m.group("g")
				s := seg(g, uint64(2+i), g.Committed.LSN+1, g.Committed.LSN+1)
				s.FirstTime, s.LastTime = stamp(i), stamp(i)
				m.must(batch(g, s))
				m.tick(1)
			}
			var ages []int // in minutes, oldest first
			for _, p := range m.lockedPoints() {
				ages = append(ages, minutes+10-int(p.LSN))
			}
			if ages[0] < 30*60 || ages[0] > 32*60 || ages[len(ages)-1] > 1 || len(ages) > 55 {
				t.Errorf("the locked points have the ages %v", ages)
			}
			for i := 1; i < len(ages); i++ {
				if gap := ages[i-1] - ages[i]; gap > 120 || ages[i-1] <= 20 && gap > 2 {
					t.Errorf("no point is locked between the ages %d and %d", ages[i-1], ages[i])
				}
			}
		})
	}
}

func TestLockClockNeedsAMajority(t *testing.T) {
	m := lockedHour(t)
	for _, c := range []TickLockClock{{"n1", 0, time.Hour}, {"n1", 0, time.Hour}, {"n2", 0, 59 * time.Second}, {"n2", time.Minute, time.Hour}, {"n9", 0, time.Hour}} {
		if m.must(c); m.s.locks.clock != 0 {
			t.Fatalf("%+v advanced the clock", c)
		}
	}
	m.s = reload(t, m.s)
	if m.must(TickLockClock{"n3", 0, time.Hour}); m.s.locks.clock != time.Minute {
		t.Fatalf("the clock is at %s after one tick", m.s.locks.clock)
	}
}

func TestLockGrowsAndIsWithdrawnOnlyDuringGrace(t *testing.T) {
	m := newMachine(t, 3)
	m.aged("g")
	unused := m.image()
	lock := func(d time.Duration) Command { return SetLock{Group: "g", Period: d} }
	m.refused(lock(91*timeline.Day), redoubt.ErrInvalid)
	m.refused(lock(time.Second), redoubt.ErrInvalid)
	m.must(lock(time.Hour))
	if m.must(WithdrawLock{Group: "g"}); !bytes.Equal(m.image(), unused) {
		t.Fatal("a withdrawn lock left something in the snapshot")
	}
	m.refused(WithdrawLock{Group: "g"}, redoubt.ErrNotFound)

	m.must(SetLockSettings{LockSettings{Max: time.Hour, Grace: 5 * time.Minute, Interval: time.Minute}})
	m.must(lock(20 * time.Minute))
	m.must(SetLockSettings{LockSettings{Max: time.Hour, Grace: timeline.Day, Interval: time.Minute}}) // too late for this lock
	m.tick(5)
	m.must(lock(20 * time.Minute)) // does not restart the grace period
	if !m.s.locks.of["g"].InGrace() {
		t.Fatal("the grace period ended early")
	}
	m.tick(1)
	m.refused(WithdrawLock{Group: "g"}, redoubt.ErrState)
	m.refused(lock(19*time.Minute), redoubt.ErrState)
	firm := m.lockedPoints()
	m.must(lock(time.Hour))
	if grown := m.lockedPoints(); grown[0].LSN > 100 {
		t.Errorf("the longer lock begins at %s", grown[0])
	}
	m.must(WithdrawLock{Group: "g"})
	l := m.s.locks.of["g"]
	if l.Period != 20*time.Minute || l.InGrace() || slices.ContainsFunc(firm, func(p redoubt.Position) bool { return !l.Has(p) }) {
		t.Errorf("after the extension was withdrawn, the lock is %s with %v; before, it had %v", l.Policy(), l.Points(), firm)
	}
	if again := reload(t, m.s); !reflect.DeepEqual(again.locks, m.s.locks) {
		t.Errorf("a snapshot turned %+v into %+v", m.s.locks.of["g"], again.locks.of["g"])
	}
}

func TestLockEndsOnlyAfterTheGroupIsUnprotected(t *testing.T) {
	m := lockedHour(t)
	m.tick(100)
	if got := m.lockedPoints(); len(got) != 1 || got[0].LSN != 600 {
		t.Fatalf("an idle group has the locked points %v", got)
	}
	m.must(carryOut(m.group("g"), OpUnprotect))
	m.tick(40)
	m.refused(carryOut(m.group("g"), OpDeletePoints), redoubt.ErrState)
	m.tick(1)

	// Protecting the group again locks its newest point again, even before the next tick.
	again := &machine{t: t, s: reload(t, m.s), serial: m.serial}
	again.must(carryOut(again.group("g"), OpProtect))
	again.must(carryOut(again.group("g"), OpUnprotect))
	again.refused(carryOut(again.group("g"), OpDeletePoints), redoubt.ErrState)

	g := m.must(carryOut(m.group("g"), OpDeletePoints)).(Group)
	for i := range 3 {
		m.must(EraseDone{Group: "g", UUID: g.UUID, Erased: g.Epoch, Node: nodeName(i)})
	}
	m.tick(1)
	if m.must(ForgetGroup{Group: "g", UUID: g.UUID}); m.s.locks.interval() != 0 {
		t.Error("the lock outlived its group")
	}
}

func TestFloodOfBookmarksSparesLockedOnes(t *testing.T) {
	m := lockedHour(t)
	for first := redoubt.LSN(601); first < 601+MaxBookmarks; first += marksChunk {
		c := AddMarks{Group: "g"}
		for l := range redoubt.LSN(marksChunk) {
			c.Marks = append(c.Marks, timeline.Bookmark{Position: redoubt.Position{Epoch: 1, LSN: first + l}, Bookmark: redoubt.Bookmark{Name: "junk"}})
		}
		m.must(c)
	}
	if marks := m.s.marks["g"]; len(marks) != MaxBookmarks || marks[0].Name != "b" {
		t.Errorf("there are %d bookmarks, and the first is %+v", len(marks), marks[0])
	}
}

// BenchmarkLockTick measures one tick of a site with 1,000 locked groups.
func BenchmarkLockTick(b *testing.B) {
	m := newMachine(b, 3)
	for i := range 1000 {
		m.must(SetLock{Group: m.protected(fmt.Sprint("g", i)).ID, Period: 14 * timeline.Day})
	}
	for b.Loop() {
		m.tick(1)
	}
}

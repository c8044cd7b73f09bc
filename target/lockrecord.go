package target

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/timeline"
)

var lockFormat = jsonfile.Format{Name: "redoubt-locks", Version: 1}

// lockRecord is what a node remembers of a lock whose grace period has ended.
type lockRecord struct {
	// First and Last are the epochs of the locked history. Deleting a group's points starts another.
	First redoubt.Epoch `json:"first"`
	Last  redoubt.Epoch `json:"last"`
	Firm  time.Duration `json:"firm"`
	// Until is the earliest time, by this node's wall clock, at which the lock's last point can expire.
	Until time.Time `json:"until"`

	savedUntil time.Time
	active     time.Duration // the lock's Active when Until was computed
}

// lockMemory keeps a node's own record of locks, outside the catalog, so that the node notices a
// catalog that has lost a lock or ages it too fast. docs/internals/formats/locks.md describes its file.
type lockMemory struct {
	*localNode
	fs   vfs.FS
	path string

	mu      sync.Mutex
	records map[string][]lockRecord // by the group's UUID; only observe changes them

	// The first reading of the lock clock in this run, and when it was taken.
	firstClock      time.Duration
	first, firstNow time.Time
	slack           time.Duration // by which the lock clock can be ahead because it moves in steps

	observed time.Duration // the lock clock at the last observation; used by observe only
	unsaved  bool          // likewise
}

// load reads the file. A node that has never seen a lock has none.
func (m *lockMemory) load() error {
	err := lockFormat.Read(m.fs, m.path, &m.records)
	if err != nil || m.records == nil {
		m.records = map[string][]lockRecord{}
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	m.unsaved = true
	return &redoubt.Error{Op: "read this node's record of retention locks", Object: m.path, Err: err,
		Hint: "the record is rebuilt from the catalog; check that redoubt retention show lists the locks that you expect"}
}

// observe records the catalog's locks whenever the lock clock has advanced.
func (m *lockMemory) observe(ctx context.Context) {
	if !m.catalog.HasLocks() || m.catalog.LockTime() == m.observed && !m.first.IsZero() {
		return
	}
	// A catalog that is behind would show a group as protected long after that has ended.
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if m.node.Barrier(ctx) != nil {
		return
	}
	m.update()
	if !m.unsaved {
		return
	}
	// A full disk must not stop the freeing of space, so the node goes on with what it has in memory.
	if err := lockFormat.Write(m.fs, m.path, m.records); err != nil {
		m.complaints.Warn(m.logger, m.now(), "locks", "cannot save this node's record of retention locks; will retry", "file", m.path, "err", err)
		return
	}
	m.unsaved = false
}

func (m *lockMemory) update() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clock, interval := m.catalog.LockClock()
	now := m.now()
	if m.first.IsZero() {
		m.firstClock, m.first, m.firstNow = clock, time.Now(), now.Round(0)
	}
	m.observed, m.slack = clock, max(m.slack, 2*interval)
	current := map[string]redoubt.Epoch{}
	for _, g := range m.catalog.Groups() {
		l, _ := m.catalog.Lock(g.ID)
		if l.Firm == 0 || !m.catalog.Locked(g.ID) {
			continue
		}
		list, first := m.records[g.UUID], g.Lineage[0].Epoch
		i := slices.IndexFunc(list, func(r lockRecord) bool { return r.First == first })
		if i < 0 {
			i, list = len(list), append(list, lockRecord{First: first})
		}
		m.records[g.UUID], current[g.UUID] = list, first
		m.unsaved = list[i].follow(&g, &l, now, l.Active+l.Firm-clock-interval) || m.unsaved
	}
	for uuid, list := range m.records {
		rest := slices.DeleteFunc(list, func(r lockRecord) bool { return r.First != current[uuid] && !now.Before(r.Until) })
		m.records[uuid], m.unsaved = rest, m.unsaved || len(rest) < len(list)
		if len(rest) == 0 {
			delete(m.records, uuid)
		}
	}
}

// follow updates the record from the catalog's lock, whose last point stays for at least the time
// left. It reports whether the change is worth saving.
func (r *lockRecord) follow(g *catalog.Group, l *catalog.Lock, now time.Time, left time.Duration) (save bool) {
	if l.Firm < r.Firm {
		return false // the catalog has lost a part of the lock, and the record runs out by itself
	}
	if until := now.Add(left).Round(0); (l.Active != r.active || l.Firm > r.Firm) && until.After(r.Until) {
		r.Until = until
	}
	if latest := now.Add(l.Firm).Round(0); r.Until.After(latest) {
		r.Until = latest // the wall clock was ahead
	}
	save = l.Firm > r.Firm || g.Epoch > r.Last || r.Until.Sub(r.savedUntil).Abs() > min(l.Firm/20, time.Hour)
	r.Firm, r.Last, r.active = l.Firm, max(r.Last, g.Epoch), l.Active
	if save {
		r.savedUntil = r.Until
	}
	return save
}

// contradicts returns an error if the shard belongs to a lock that this node remembers, and the
// catalog does not uphold that lock.
func (m *lockMemory) contradicts(id segment.ID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.records[id.UUID] {
		if e := catalog.HistoryEpoch(id.Epoch); e < r.First || e > r.Last || !m.now().Before(r.Until) {
			continue
		}
		g, _ := m.catalog.Group(id.Group)
		l, _ := m.catalog.Lock(id.Group)
		var why string
		switch {
		case g.UUID != id.UUID || g.Lineage[0].Epoch != r.First:
			why = "the catalog has deleted the group's recovery points before their lock ended"
		case l.Firm < r.Firm:
			why = "the catalog no longer has the group's lock of " + timeline.FormatSpan(r.Firm)
		case m.clockIsFast():
			why = "the catalog's lock clock has advanced faster than real time"
		default:
			continue
		}
		return fmt.Errorf("%s, so this node keeps the group's data until %s", why, r.Until.UTC().Format(time.RFC3339))
	}
	return nil
}

// clockIsFast reports whether the lock clock has gained on both of this node's clocks. The monotonic
// clock alone would not do, because it stops while a VM is paused. The caller holds mu.
func (m *lockMemory) clockIsFast() bool {
	return !m.first.IsZero() && m.catalog.LockTime()-m.firstClock > max(time.Since(m.first), m.now().Sub(m.firstNow))+m.slack
}

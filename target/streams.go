package target

import (
	"maps"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
)

// streamTable holds the streams of the groups that this node owns, at most one per group.
type streamTable struct {
	helloLocks sync.Map // of *waitlock.Mutex, by group

	mu      sync.Mutex
	byGroup map[redoubt.GroupID]*stream // nil after close
	opened  uint64                      // number of the newest stream
}

// lockGroup takes the group's Hello lock and returns the function that releases it. A stream is
// only opened under this lock.
func (t *streamTable) lockGroup(id redoubt.GroupID) (unlock func()) {
	v, _ := t.helloLocks.LoadOrStore(id, &waitlock.Mutex{})
	m := v.(*waitlock.Mutex)
	m.Lock()
	return m.Unlock
}

// get returns the group's stream, which may have failed, or nil.
func (t *streamTable) get(id redoubt.GroupID) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byGroup[id]
}

// live is like get, but returns nil for a stream that has ended.
func (t *streamTable) live(id redoubt.GroupID) *stream {
	if st := t.get(id); st != nil && st.ctx.Err() == nil {
		return st
	}
	return nil
}

// all returns a copy of the table.
func (t *streamTable) all() map[redoubt.GroupID]*stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.byGroup)
}

// newest returns a number that only the streams opened after the call exceed.
func (t *streamTable) newest() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.opened
}

// add numbers st and makes it the stream of its group. It reports false if the table is closed.
func (t *streamTable) add(st *stream) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byGroup == nil {
		return false
	}
	t.opened++
	st.number, t.byGroup[st.group] = t.opened, st
	return true
}

// remove takes st out of the table, unless another stream has replaced it.
func (t *streamTable) remove(st *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byGroup[st.group] == st {
		delete(t.byGroup, st.group)
	}
}

// close empties the table for good and returns the streams that it had.
func (t *streamTable) close() (had map[redoubt.GroupID]*stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	had, t.byGroup = t.byGroup, nil
	return had
}

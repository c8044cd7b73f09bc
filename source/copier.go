package source

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// A copier copies the disks to the secondary site once, while clients go on writing: all their data,
// or what differs. It keeps the durable state of that copy, and package diskcopy does the work.
type copier struct {
	*core
	authority *authority
	contact   *contact
	leaves    *leaves               // what has left is said before the baseline
	key       string                // of its state
	lineup    func() []redoubt.Disk // what it copies, by rising number

	mu        sync.Mutex
	state     copyState
	announced bool // everything, with the baseline
}

// copyState is the durable progress, kept in the journal's state.
type copyState struct {
	Done bool `json:"done"`
	diskcopy.Progress
	Total    uint64        `json:"total"` // bytes that held data when the copy began
	Baseline redoubt.LSN   `json:"baseline,omitempty"`
	Epoch    redoubt.Epoch `json:"epoch,omitempty"` // in which a disk is added
	Told     redoubt.LSN   `json:"told,omitempty"`  // where it was said to have joined
	Zeros    bool          `json:"zeros,omitempty"` // holes must arrive as zeros: the history beneath may hold data there
	// With Zeros, Sparse says that the disks are cleared at the secondary first and holes are
	// then skipped, and Cleared that the journal has those records. A copy that an earlier
	// version began has neither, and reads the holes.
	Sparse  bool `json:"sparse,omitempty"`
	Cleared bool `json:"cleared,omitempty"`
	// Queued says that the journal has all copy records. They are not repeated after a restart: behind
	// a baseline, they would put later writes into recovery points.
	Queued bool `json:"queued,omitempty"`
	// Deferred says that the first copy waits and has never begun: no write was shipped.
	Deferred bool `json:"deferred,omitempty"`
	// Resync, if not nil, says that only what differs from its base is copied.
	Resync *resyncState `json:"resync,omitempty"`
}

const (
	copyKey    = "copy"
	copyExtent = diskcopy.RecordSize
	// ackPoll is how often the copier looks for acknowledgements that it was not
	// told of.
	ackPoll = 20 * time.Millisecond
)

func loadCopyState(j *journal.Journal, key string) (st copyState, ok bool, err error) {
	b, ok, err := j.State(key)
	if err != nil || !ok {
		return st, false, err
	}
	return st, true, json.Unmarshal(b, &st)
}

func newCopier(a *authority, c *contact, lv *leaves) *copier {
	return &copier{core: a.core, authority: a, contact: c, leaves: lv, key: copyKey, lineup: func() []redoubt.Disk { return a.identity().members() }}
}

// open goes on with the copy that was under way, or begins the first one.
func (c *copier) open() error {
	st, ok, err := loadCopyState(c.journal, c.key)
	if err != nil || ok {
		c.state = st
		return err
	}
	return c.restart(false)
}

// restart begins the copy of all disks from their first byte on. No other
// goroutine uses the copier.
func (c *copier) restart(zeros bool) error {
	st := c.initial(c.lineup(), zeros)
	st.Deferred = !zeros && !c.copiesInCuts && c.settings().Link.waitsFor(c.host.Now()) != ""
	return c.reset(st)
}

// reset replaces the state by that of a copy that has not begun.
func (c *copier) reset(st copyState) error {
	return c.update(func(old *copyState) { *old, c.announced = st, false })
}

// initial is the state of a copy that has not begun.
func (c *copier) initial(disks []redoubt.Disk, zeros bool) copyState {
	st := copyState{Zeros: zeros, Sparse: zeros}
	for _, d := range disks {
		for e, more := c.disks.NextData(d.ID, 0); more; e, more = c.disks.NextData(d.ID, e.End()) {
			st.Total += e.Len
		}
	}
	if len(disks) > 0 {
		st.Disk = disks[0].ID
	}
	return st
}

// snapshot returns a copy of the progress.
func (c *copier) snapshot() copyState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// update changes the state, and then saves it. change is called with c.mu held.
func (c *copier) update(change func(*copyState)) error {
	c.change(change)
	return c.putState(c.key, c.snapshot())
}

// change changes the state in memory.
func (c *copier) change(change func(*copyState)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.state)
}

// commit is like update, but the change takes effect only after it and the journal's records are durable.
func (c *copier) commit(change func(*copyState)) error {
	if err := c.flush(c.journal.Head().LSN); err != nil {
		return err
	}
	st := c.snapshot()
	change(&st)
	if err := c.putState(c.key, st); err != nil {
		return err
	}
	c.change(change)
	return nil
}

// finish ends the copy at a baseline, unless it has ended before.
func (c *copier) finish(at redoubt.LSN) error {
	if c.snapshot().Done {
		return nil
	}
	return c.update(func(st *copyState) { st.Done, st.Baseline = true, at })
}

// size returns the size of all disks.
func (c *copier) size() (n uint64) {
	for _, d := range c.lineup() {
		n += d.Size
	}
	return n
}

// Progress returns bytes copied, bytes to copy, and whether the baseline is complete. A comparison
// counts the bytes of the disks that it has passed.
func (c *copier) Progress() (done, total uint64, complete bool) {
	st := c.snapshot()
	switch {
	case st.Resync == nil:
		return min(st.Copied, st.Total), st.Total, st.Done
	case st.Done:
		return c.size(), c.size(), true
	}
	for _, d := range c.lineup() {
		done += st.Passed(d)
	}
	return done, c.size(), false
}

// complete reports whether nothing is left to be announced.
func (c *copier) complete() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.announced || c.state.Done
}

// newQueue returns a queue that continues the copy, and keeps its progress in the state.
func (c *copier) newQueue(cursor *journal.Cursor) *diskcopy.Queue {
	return diskcopy.NewQueue(diskcopy.Options{
		Append: c.disks.AppendControl, Acked: cursor.Acked, AwaitAck: c.contact.awaitAck, Limit: c.lead, BeforeSend: c.await,
		OnProgress: func(p diskcopy.Progress, save bool) error {
			if c.change(func(st *copyState) { st.Progress = p }); !save {
				return nil
			}
			return c.putState(c.key, c.snapshot())
		},
	}, c.snapshot().Progress)
}

// run copies what is left, until it is complete or ctx is done.
func (c *copier) run(ctx context.Context) error {
	st, cursor := c.snapshot(), c.secondary()
	awaitsEpoch := st.Resync != nil && st.Resync.Epoch > c.journal.Epoch() // the secondary says what to do
	if st.Done || cursor == nil || awaitsEpoch {
		return nil
	}
	return c.kind.firstCopy(ctx, cursor)
}

// copyAll does the copy with copy records, and waits until the secondary has it.
func (c *copier) copyAll(ctx context.Context, cursor *journal.Cursor) error {
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.host.room.enter()()
	q := c.newQueue(cursor)
	if !c.snapshot().Queued {
		if err := c.send(ctx, q); err != nil {
			return err
		}
		if err := c.commit(func(st *copyState) { st.Queued = true }); err != nil {
			return err
		}
	}
	if err := c.leaves.tell(); err != nil {
		return err
	}
	baseline, err := q.Baseline()
	if err != nil {
		return err
	}
	c.change(func(*copyState) { c.announced = true })
	if err := q.Drain(ctx); err != nil {
		return err
	}
	return c.update(func(st *copyState) {
		if st.Done, st.Baseline = true, baseline; st.Resync == nil {
			st.Copied = st.Total
		}
	})
}

// send puts the copy records that are still missing into q.
func (c *copier) send(ctx context.Context, q *diskcopy.Queue) error {
	switch st := c.snapshot(); {
	case st.Resync != nil:
		return c.sendDiffering(ctx, q)
	case st.Zeros && !st.Sparse:
		return q.CopyData(ctx, c.lineup(), diskcopy.NoHoles)
	case st.Sparse && !st.Cleared:
		if err := c.clear(); err != nil {
			return err
		}
	}
	return q.CopyData(ctx, c.lineup(), c.disks.NextData)
}

// clear has the secondary forget what it holds of the disks, so that holes need not be read.
// That is durable before any data is announced, and never repeated: a copy that resumes after
// a crash may already have ended at the secondary, and its recovery points would be wiped.
func (c *copier) clear() error {
	for _, d := range c.lineup() {
		if err := c.disks.AppendControl([]redoubt.Write{ship.ClearRecord(d)}); err != nil {
			return err
		}
	}
	return c.commit(func(st *copyState) { st.Cleared = true })
}

const (
	// copyAhead bounds what a group has announced and not yet acknowledged, in bytes:
	// a sender's window of deltas of data that shrinks to half.
	copyAhead = 64 << 20
	// copyAheadAll is shared by the groups of a host that copy at the same time,
	// because memory at both sites holds what is under way.
	copyAheadAll = 96 << 20
	// copyAheadLeast is a group's share however many there are: one delta.
	copyAheadLeast = 4 << 20
)

// copyRoom divides copyAheadAll. Its methods may be called concurrently.
type copyRoom struct{ copies atomic.Int64 }

// enter says that another group copies, until leave.
func (r *copyRoom) enter() (leave func()) {
	r.copies.Add(1)
	return func() { r.copies.Add(-1) }
}

// share returns how many bytes a group may be ahead now.
func (r *copyRoom) share() uint64 {
	n := uint64(max(1, r.copies.Load()))
	return min(copyAhead, max(copyAheadLeast, copyAheadAll/n))
}

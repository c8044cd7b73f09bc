package source

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// A copier puts the disks' present content, or what of it differs from the
// secondary, into the ordered stream, once,
// while clients go on writing: it appends copy records, which carry no
// payload, and the sender reads the disk when it ships them. It stays a
// bounded number of bytes ahead of what the secondary has acknowledged.
type copier struct {
	*core
	authority *authority
	contact   *contact
	leaves    *leaves               // what has left is said before the baseline
	capture   *capturer             // does the copying if the group is captured
	key       string                // of its state
	lineup    func() []redoubt.Disk // what it copies, by rising number

	mu        sync.Mutex
	state     copyState
	announced bool // everything, with the baseline
}

// copyState is the durable progress, kept in the journal's state.
type copyState struct {
	Done     bool           `json:"done"`
	Disk     redoubt.DiskID `json:"disk"`   // the disk being copied
	Next     uint64         `json:"next"`   // everything of Disk below it is safe at the secondary
	Copied   uint64         `json:"copied"` // bytes announced and acknowledged, holes not counted
	Total    uint64         `json:"total"`  // bytes that held data when the copy began
	Baseline redoubt.LSN    `json:"baseline,omitempty"`
	Epoch    redoubt.Epoch  `json:"epoch,omitempty"` // in which a disk is added
	Told     redoubt.LSN    `json:"told,omitempty"`  // where it was said to have joined
	Zeros    bool           `json:"zeros,omitempty"` // holes must arrive as zeros: the history beneath may hold data there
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
	copyKey = "copy"
	// copyExtent is the size of one copy record; its pieces fit into one write.
	copyExtent = redoubt.MaxWriteData
	// copySave is how many bytes may be announced again after a crash.
	copySave = 64 << 20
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
	st := c.initial(zeros)
	st.Deferred = !zeros && !c.captured() && c.settings().Link.waitsFor(c.host.Now()) != ""
	c.mu.Lock()
	c.state, c.announced = st, false
	c.mu.Unlock()
	return c.save()
}

// initial is the state of a copy that has not begun.
func (c *copier) initial(zeros bool) copyState {
	disks := c.lineup()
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

// next returns what is to be copied next of a disk, from an offset on.
func (c *copier) next(d redoubt.Disk, from uint64, holes bool) (redoubt.Extent, bool) {
	if holes {
		return redoubt.Extent{Off: from, Len: d.Size - from}, from < d.Size
	}
	return c.disks.NextData(d.ID, from)
}

// snapshot returns a copy of the progress.
func (c *copier) snapshot() copyState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *copier) save() error { return c.putState(c.key, c.snapshot()) }

// Progress returns bytes copied, bytes to copy, and whether the baseline is complete.
func (c *copier) Progress() (done, total uint64, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byCuts := c.captured() && c.key == copyKey
	if byCuts && !c.state.Done {
		st := c.capture.status()
		if st.LastCut.IsZero() {
			return 0, c.size(), false
		}
		return c.size() - min(c.size(), st.Pending+st.Unscanned), c.size(), false
	}
	if c.state.Resync != nil || byCuts {
		return c.compared(), c.size(), c.state.Done
	}
	return min(c.state.Copied, c.state.Total), c.state.Total, c.state.Done
}

// baseline returns the last record of the copy, 0 until it is complete, and
// whether the copy follows an older history.
func (c *copier) baseline() (at redoubt.LSN, again bool) {
	st := c.snapshot()
	return st.Baseline, st.Zeros
}

// complete reports whether nothing is left to be announced.
func (c *copier) complete() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.announced || c.state.Done
}

// announced is a copy record that is in the journal and not yet acknowledged,
// or, with n 0, the end of a stretch without one.
type announced struct {
	lsn  redoubt.LSN
	disk redoubt.DiskID // 0: the baseline
	end  uint64
	n    uint64
}

// queue is what a copier has announced.
type queue struct {
	c       *copier
	cursor  *journal.Cursor
	ahead   []announced
	pending uint64 // bytes of ahead
	saved   uint64 // bytes that were passed since the progress was saved
}

// settle waits until at most limit bytes are not acknowledged, and keeps the progress.
func (q *queue) settle(ctx context.Context, limit uint64) error {
	c := q.c
	for {
		acked := q.cursor.Acked()
		for len(q.ahead) > 0 && q.ahead[0].lsn <= acked {
			a := q.ahead[0]
			q.ahead, q.pending, q.saved = q.ahead[1:], q.pending-a.n, q.saved+a.n
			if a.disk == 0 { // the baseline
				continue
			}
			c.mu.Lock()
			c.state.Disk, c.state.Next, c.state.Copied = a.disk, a.end, c.state.Copied+a.n
			c.mu.Unlock()
		}
		if q.saved >= copySave {
			if err := c.save(); err != nil {
				return err
			}
			q.saved = 0
		}
		if q.pending <= limit {
			return nil
		}
		if c.contact.awaitAck(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// announce puts the extent into the ordered stream, in pieces.
func (q *queue) announce(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) error {
	for !e.Empty() {
		if err := q.settle(ctx, q.c.lead()); err != nil {
			return err
		}
		x := redoubt.Extent{Off: e.Off, Len: min(e.Len, copyExtent-e.Off%copyExtent)}
		w := []redoubt.Write{{Disk: d, Kind: redoubt.KindCopy, Extent: x}}
		if err := q.c.disks.AppendControl(w); err != nil {
			return err
		}
		q.ahead, q.pending = append(q.ahead, announced{w[0].LSN, d, x.End(), x.Len}), q.pending+x.Len
		e = redoubt.Extent{Off: x.End(), Len: e.Len - x.Len}
	}
	return nil
}

// run copies what is left, until it is complete or ctx is done.
func (c *copier) run(ctx context.Context) error {
	st := c.snapshot()
	cursor := c.secondary()
	if st.Done || cursor == nil || st.Resync != nil && st.Resync.Epoch > c.journal.Epoch() {
		return nil // the journal has not reached the resynchronisation's epoch: the secondary says what to do
	}
	if c.captured() {
		at, err := c.capture.awaitStored(ctx)
		if err != nil {
			return err
		}
		return c.finish(at)
	}
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.host.room.enter()()
	q := &queue{c: c, cursor: cursor}
	each := c.everything
	if st.Resync != nil {
		each = c.differing
	}
	if !st.Queued {
		if err := each(ctx, st, q); err != nil {
			return err
		}
		if err := c.saveAfterRecords(func(st *copyState) { st.Queued = true }); err != nil {
			return err
		}
	}
	if err := c.leaves.tell(); err != nil {
		return err
	}
	w := []redoubt.Write{{Kind: redoubt.KindBaseline}}
	if err := c.disks.AppendControl(w); err != nil {
		return err
	}
	c.mu.Lock()
	c.announced = true
	c.mu.Unlock()
	q.ahead, q.pending = append(q.ahead, announced{lsn: w[0].LSN, n: 1}), q.pending+1
	if err := q.settle(ctx, 0); err != nil {
		return err
	}
	c.mu.Lock()
	c.state.Done, c.state.Baseline = true, w[0].LSN
	if st.Resync == nil {
		c.state.Copied = c.state.Total
	}
	c.mu.Unlock()
	return c.save()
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
	return c.saveAfterRecords(func(st *copyState) { st.Cleared = true })
}

// saveAfterRecords changes the state durably, once the journal's records are durable.
func (c *copier) saveAfterRecords(change func(*copyState)) error {
	if err := c.flush(c.journal.Head().LSN); err != nil {
		return err
	}
	st := c.snapshot()
	change(&st)
	if err := c.putState(c.key, st); err != nil {
		return err
	}
	c.mu.Lock()
	change(&c.state)
	c.mu.Unlock()
	return nil
}

// everything announces all that the disks hold.
func (c *copier) everything(ctx context.Context, st copyState, q *queue) error {
	if st.Sparse && !st.Cleared {
		if err := c.clear(); err != nil {
			return err
		}
	}
	holes := st.Zeros && !st.Sparse
	for _, d := range c.lineup() {
		if d.ID < st.Disk {
			continue
		}
		from := uint64(0)
		if d.ID == st.Disk {
			from = st.Next
		}
		for e, more := c.next(d, from, holes); more; e, more = c.next(d, from, holes) {
			if err := c.await(ctx); err != nil {
				return err
			}
			e.Len = min(e.Len, copyExtent-e.Off%copyExtent)
			if err := q.announce(ctx, d.ID, e); err != nil {
				return err
			}
			from = e.End()
		}
	}
	return nil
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

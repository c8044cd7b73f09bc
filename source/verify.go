package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/journal"
)

// verifyCursor is the journal's cursor of a comparison: it keeps what was
// written after the position that the comparison looks at.
const verifyCursor = "verify"

// verifyKey is where the journal's state has the last comparison.
const verifyKey = "verify"

// verifyingKey is where the journal's state has when the comparison began that
// has not ended: a restart that finds it has ended it.
const verifyingKey = "verifying"

// verifyTries is how often a comparison is begun again from the start when the
// connection was lost, or when a disk has joined or left.
const verifyTries = 5

// verifySettle is how long it is waited for a point with the disks that there are
// here: for the commit after one has joined, for all that was written before one left.
const verifySettle = 30 * time.Second

// VerifyStatus says how a comparison with the secondary goes, or went.
type VerifyStatus struct {
	Running   bool
	Started   time.Time // of the one that runs
	Done, All uint64    // blocks that were looked at, of all
	Last      *compare.Record
	Err       error // why the last one came to no result
}

// verifier compares a group's disks with the secondary, one comparison at a time.
type verifier struct {
	*core
	authority *authority
	contact   *contact
	copy      *copier
	openedAt  time.Time

	mu     sync.Mutex
	st     VerifyStatus
	end    context.CancelFunc // of the one that runs
	closed bool
	wg     sync.WaitGroup
}

// load reads how the last comparison went.
func (v *verifier) load() error {
	v.openedAt = v.host.Now()
	// One that a crash has ended keeps nothing in the journal.
	if err := v.journal.RemoveCursor(verifyCursor); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	if began, ok, err := loadState[int64](v.core, verifyingKey); err != nil {
		return err
	} else if ok {
		v.st.Err = &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Hint: "redoubt verify " + string(v.cfg.Name) + " begins it again",
			Err: fmt.Errorf("a restart of this host ended the comparison that began at %s: %w", time.Unix(0, began).UTC().Format(time.RFC3339), redoubt.ErrUnavailable)}
	}
	b, ok, err := v.journal.State(verifyKey)
	if err != nil || !ok {
		return err
	}
	v.st.Last = new(compare.Record)
	if err := json.Unmarshal(b, v.st.Last); err != nil {
		return &redoubt.Error{Op: "read the last comparison", Object: string(v.cfg.Name), Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err)}
	}
	return nil
}

// start does Group.StartVerify.
func (v *verifier) start() error {
	switch r := v.authority.Role(); {
	case v.host.DialCompare == nil:
		return v.cannot("this host cannot reach the secondary for it")
	case r.Mode == ModeFenced:
		return v.cannot("another host is the writer; reverse replicate first")
	case !r.Whole(v.journal.Head().LSN):
		return v.cannot("the copy from the secondary is not complete")
	}
	if _, _, complete := v.copy.Progress(); !complete && v.authority.Role().Mode == ModeWriter {
		return v.cannot("the copy to the secondary is not complete")
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.st.Running || v.closed {
		return nil
	}
	began := v.host.Now()
	if err := v.putState(verifyingKey, began.UnixNano()); err != nil {
		return err
	}
	ctx, end := context.WithCancel(context.Background())
	v.end = end
	v.st.Running, v.st.Started, v.st.Done, v.st.All, v.st.Err = true, began, 0, 0, nil
	v.wg.Go(func() { v.run(ctx) })
	return nil
}

// mended compares once more, after a resynchronisation or a failback, if the last
// comparison was before its epoch and found a difference: so that it is known
// whether that is gone.
func (v *verifier) mended(resynced redoubt.Epoch) {
	if last := v.status().Last; last == nil || last.Differing == 0 || last.At.Epoch >= resynced {
		return
	}
	if err := v.start(); err != nil {
		v.log.Warn("what was mended is not verified", "err", err, "hint", redoubt.Hint(err))
	}
}

func (v *verifier) cannot(hint string) error {
	return &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: redoubt.ErrState, Hint: hint}
}

// stop gives a comparison up and waits for its end.
func (v *verifier) stop() {
	v.mu.Lock()
	if v.end != nil {
		v.end()
	}
	v.mu.Unlock()
	v.wg.Wait()
}

func (v *verifier) close() {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.stop()
}

func (v *verifier) open() {
	v.mu.Lock()
	v.closed = false
	v.mu.Unlock()
	v.over()
}

// over forgets that a comparison has begun.
func (v *verifier) over() {
	if err := v.journal.PutState(verifyingKey, nil); err != nil {
		v.log.Warn("the next start will say that it has ended a comparison", "err", err)
	}
}

// status tells about the comparison that runs, or ran last.
func (v *verifier) status() VerifyStatus {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.st
}

func (v *verifier) run(ctx context.Context) {
	var r compare.Record
	err := redoubt.ErrUnavailable
	var names []redoubt.Disk
	// A disk that joins or leaves meanwhile is in one of the two positions only.
	again := func() bool {
		return errors.Is(err, redoubt.ErrUnavailable) || err != nil && !slices.Equal(names, v.authority.identity().members())
	}
	for try := 0; try < verifyTries && ctx.Err() == nil && again(); try++ {
		names = v.authority.identity().members()
		if try > 0 {
			v.log.Warn("the comparison with the secondary begins again", "err", err, "hint", redoubt.Hint(err))
			pause(ctx, retryAfter)
		}
		r, err = v.once(ctx)
	}
	if rerr := v.journal.RemoveCursor(verifyCursor); rerr != nil && !errors.Is(rerr, redoubt.ErrNotFound) {
		v.log.Warn("the journal keeps records for a comparison that is over", "err", rerr)
	}
	if err == nil {
		err = v.remember(&r)
	}
	if err == nil && r.Differing == 0 && r.Unsettled == 0 {
		v.authority.step.Lock()
		err = v.authority.trustDisks()
		v.authority.step.Unlock()
	}
	switch {
	case err != nil:
		v.log.Error("the comparison with the secondary failed", "err", err, "hint", redoubt.Hint(err))
	case r.Differing > 0:
		v.log.Error("the disks differ from what the secondary has", "position", r.At.String(), "blocks", r.Differing, "of", r.Blocks)
	default:
		v.log.Info("the disks are what the secondary has", "position", r.At.String(), "blocks", r.Blocks, "unsettled", r.Unsettled, "root", r.Root.String())
	}
	v.mu.Lock()
	closed := v.closed
	v.mu.Unlock()
	if err == nil || !closed { // or it is said after the restart
		v.over()
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.st.Running, v.st.Err, v.end = false, err, nil
	if err == nil {
		v.st.Last = &r
	}
}

// once compares everything over one connection.
func (v *verifier) once(ctx context.Context) (compare.Record, error) {
	c, err := v.contact.dialCompare(ctx)
	if err != nil {
		return compare.Record{}, err
	}
	defer c.Close()
	return compare.Verify(ctx, c, compare.Options{
		Group: v.cfg.Name, UUID: v.authority.uuid(), Names: func() []redoubt.Disk { return v.authority.identity().members() }, Settle: verifySettle, Disks: v.disks, Writes: &heldWrites{v.journal}, Rate: v.settings().CompareRate, Now: v.host.Now,
		Progress: func(done, all uint64) {
			v.mu.Lock()
			v.st.Done, v.st.All = done, all
			v.mu.Unlock()
		},
	})
}

// remember makes the result durable, with no more extents than fit.
func (v *verifier) remember(r *compare.Record) error {
	b, err := json.Marshal(r)
	for err == nil && len(b) > 48<<10 {
		r.Extents = r.Extents[:len(r.Extents)/2]
		b, err = json.Marshal(r)
	}
	if err != nil {
		return err
	}
	return v.journal.PutState(verifyKey, b)
}

// heldWrites is a group's journal as compare.Writes.
type heldWrites struct{ journal *journal.Journal }

// Hold keeps the records after lsn in the journal.
func (h *heldWrites) Hold(lsn redoubt.LSN) error {
	c, err := h.journal.Cursor(verifyCursor, lsn)
	if err != nil {
		return err
	}
	return c.Ack(lsn)
}

// Since tells what was written, and copied, after lsn.
func (h *heldWrites) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	return h.journal.Extents(lsn, func(w redoubt.Write) {
		if w.Kind == redoubt.KindWrite || w.Kind == redoubt.KindCopy || w.Kind.Zeroes() {
			fn(w.Disk, w.Extent)
		}
	})
}

// Newest returns the journal's head.
func (h *heldWrites) Newest() redoubt.Position { return h.journal.Head() }

// verifyRetry is the pause after a scheduled comparison that came to no result.
const verifyRetry = 10 * time.Minute

// schedule begins a comparison whenever one is due, until ctx is done.
func (v *verifier) schedule(ctx context.Context) {
	whileSet(ctx, v.core, func(s *settings) time.Duration { return s.VerifyEvery }, v.repeat)
}

func (v *verifier) repeat(ctx context.Context, every time.Duration) {
	for ctx.Err() == nil {
		if wait := verifyDue(v.status(), every, v.openedAt, v.host.Now()); wait > 0 {
			pause(ctx, min(wait, time.Minute))
			continue
		}
		if err := v.start(); err != nil {
			v.log.Info("a comparison with the secondary is due and cannot be made now", "err", err)
		}
		for v.status().Running && ctx.Err() == nil {
			pause(ctx, time.Second)
		}
		if st := v.status(); st.Err != nil || st.Last == nil {
			pause(ctx, verifyRetry)
		}
	}
}

// verifyDue returns how long to wait for the next comparison. Where none was
// made yet the daemon's start counts, so that not all hosts of a site that
// comes back begin at once.
func verifyDue(st VerifyStatus, every time.Duration, opened, now time.Time) time.Duration {
	last := opened
	if st.Last != nil {
		last = time.Unix(0, st.Last.Finished)
	}
	return last.Add(every).Sub(now)
}

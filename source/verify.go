package source

// Verification.
//
// The two sites count as equal only after their content has been compared. A verifier runs one
// pass over a group's disks at a time, as the writer or as a replica. Every chunk that a pass reads
// gets a stored sum (package digest), stamped with the current generation. A pass names the oldest
// generation that it trusts and reads every chunk that has no such sum:
//
//   - A full pass starts a new generation, and so reads everything. The schedule runs one in each
//     period, in small parts with pauses; an operator can ask for one at full rate.
//   - A quick pass trusts verifyState.Trusted, and so reads what the daemon has written since.
//   - A doubt (see trust.go) moves Trusted to a new generation and owes a quick pass, which
//     therefore reads everything. Metadata thus only decides when to read; content decides the result.
//
// The state is durable, so passes and doubts survive a restart. A doubt ends only when a
// pass finishes that trusted nothing from before it.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// Keys of the journal's state.
const (
	verifyKey      = "verify"       // the compare.Record of the last pass
	verifyStateKey = "verification" // the verifyState
)

// VerifyStatus says how a comparison with the secondary goes, or went.
type VerifyStatus struct {
	Running    bool      // a pass runs at full rate
	Background bool      // a scheduled pass runs in parts
	Started    time.Time // of the one that runs
	Done, All  uint64    // blocks that were looked at, of all
	Last       *compare.Record
	Err        error // why the last one that an operator asked for came to no result

	Full      time.Time // when a pass last read all data; zero: never
	Overdue   time.Time // when the next such pass is overdue; zero: there is no schedule
	Suspicion string    // why the disks may have changed behind the daemon's back
	Obstacle  error     // why an automatic pass cannot finish at present
	Repaired  Repair    // what the last repair since the start did

	Trust trust.Status // of the worst disk; Suspicion is its text if health shows it
}

// generation names the sums that were read from a moment on.
type generation struct {
	Number uint32 `json:"number"`
	Began  int64  `json:"began"` // Unix nanoseconds, as all times in verifyState
}

// verifyState is the durable state of a verifier.
type verifyState struct {
	Since   int64      `json:"since"`   // when it was created
	Current generation `json:"current"` // of the sums that are read now
	Trusted generation `json:"trusted"` // older sums are in doubt

	Owed     bool        `json:"owed,omitempty"` // a quick pass is due
	Trust    trust.Group `json:"trust,omitzero"`
	Accepted string      `json:"accepted,omitempty"` // the last warning of damage that an operator has accepted
	// OlderJournal is the damage that warnOfOlderJournal has yet to report.
	OlderJournal olderJournal `json:"older_journal,omitzero"`

	// Resumed is the position after which recovery points rely on a capture.Backlog, until a pass has read all data.
	Resumed redoubt.Position `json:"resumed,omitzero"`

	// The last pass that read all data trusted FullSince and ended at FullFinished.
	FullSince    generation `json:"full_since"`
	FullFinished int64      `json:"full_finished,omitempty"`

	Pass *pass `json:"pass,omitempty"` // the one under way
	// Skipped are blocks that passes could not compare because clients kept writing to them.
	Skipped []compare.DiskExtent `json:"skipped,omitempty"`
}

func (s *verifyState) newGeneration(now time.Time) generation {
	s.Current = generation{s.Current.Number + 1, now.UnixNano()}
	return s.Current
}

// dropPass ends the pass under way without a result. A quick one is owed again.
func (s *verifyState) dropPass() {
	s.Owed, s.Pass = s.Owed || s.Pass != nil && s.Pass.Kind == passQuick, nil
}

// overdue returns when a full pass is overdue, or the zero time without a schedule.
func (s *verifyState) overdue(every time.Duration) time.Time {
	if every == 0 {
		return time.Time{}
	}
	return time.Unix(0, max(s.Since, s.FullFinished)).Add(2 * every)
}

// verifier compares a group's disks with the secondary.
type verifier struct {
	*core
	authority *authority
	contact   *contact
	copy      *copier
	branches  *branches
	digests   *digest.Tracker
	// inspect looks for interference at once. A decision that relies on the verifier calls it first.
	inspect func() error

	wake bell.Bell // rung when the loop should look at the state again
	news bell.Bell // rung when the secondary should be told the standing

	loggedDamage atomic.Int64 // ranges since the start, or since damage was last accepted
	healingAsked atomic.Bool  // the secondary reports that it has lost data
	otherDisks   otherDisks   // only the loop uses it

	mu        sync.Mutex
	state     verifyState
	proof     storageProof // the last one
	voided    int          // counts the calls of voidProof
	st        VerifyStatus // Done, All, Last, Err, Obstacle and Repaired
	attempt   *attempt     // nil unless the loop works on state.Pass
	suspended bool
	failedAt  time.Time // when st.Err was set
	notBefore time.Time // automatic passes wait until then
	skippedAt time.Time // state.Skipped is not tried again before then
	healing   healing
}

func newVerifier(g *Group) *verifier {
	return &verifier{core: g.core, authority: g.authority, contact: g.contact, copy: g.copy, branches: g.branches,
		inspect: func() error { return g.interference.inspect() },
		wake:    bell.New(), news: bell.New()}
}

// load reads the state and the stored sums. The journal is open, and the disks are not yet.
func (v *verifier) load() (err error) {
	// The journal may still have a cursor and a state key that earlier versions stored while they compared.
	if err := v.journal.RemoveCursor("verify"); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	if _, ok, _ := v.journal.State("verifying"); ok {
		if err := v.journal.PutState("verifying", nil); err != nil {
			return err
		}
	}
	last, ok, err := loadState[compare.Record](v.core, verifyKey)
	if err != nil {
		return err
	}
	if ok {
		v.st.Last = &last
	}
	stored, ok, err := loadState[struct {
		verifyState
		trust.OldGroup
	}](v.core, verifyStateKey)
	if err != nil {
		return err
	}
	if v.state = stored.verifyState; !ok { // stored with the first change
		v.state.Since = v.host.Now().UnixNano()
	}
	if len(v.state.Trust.Disks) == 0 {
		v.state.Trust = stored.Convert(diskIDs(v.authority.identity().members()))
	}
	v.contact.unreported.Store(v.state.Trust.Worst().Doubt >= trust.Suspected)
	// Err takes the lock under which a record becomes visible.
	v.digests, err = digest.OpenTracker(filepath.Join(v.folder(), "digests"), v.stamp(), func() { _ = v.disks.Err() })
	if err == nil {
		v.digests.SetGeneration(v.state.Current.Number)
	}
	return err
}

// stamp changes with every write to the disks.
func (v *verifier) stamp() string { return v.journal.ID() + " " + v.journal.Head().String() }

// discardUnwatchedSums discards the trust in stored sums if the images may have changed unnoticed.
func (v *verifier) discardUnwatchedSums() error {
	if v.authority.Role().Replaced {
		return v.hurry()
	}
	if !v.watchesDisks {
		return v.discardSums()
	}
	for _, mark := range v.authority.identity().Images {
		if mark.Inode == 0 { // a block device shows no trace of writes while the daemon was stopped
			return v.discardSums()
		}
	}
	return nil
}

// close saves the stored sums. No mode runs, and the disks are closed.
func (v *verifier) close() {
	if v.digests == nil || v.disks == nil || v.disks.Err() != nil {
		return
	}
	if err := v.digests.Save(v.stamp()); err != nil {
		v.log.Warn("cannot save the disks' checksums; the next verification will read all data", "err", err)
	}
}

// change makes a change of the state durable and then effective.
func (v *verifier) change(change func(*verifyState)) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changeLocked(change)
}

func (v *verifier) changeLocked(change func(*verifyState)) error {
	next := v.state
	change(&next)
	if err := v.putState(verifyStateKey, next); err != nil {
		return err
	}
	if next.Pass != v.state.Pass {
		v.st.Done, v.st.All, v.st.Obstacle = 0, 0, nil
	}
	if !maps.Equal(next.Trust.Disks, v.state.Trust.Disks) {
		v.news.Ring()
	}
	v.state = next
	v.digests.SetGeneration(next.Current.Number)
	return nil
}

// discardSums makes the next pass read all data, whenever it runs.
func (v *verifier) discardSums() error {
	defer v.wake.Ring()
	return v.change(func(s *verifyState) { s.Trusted = s.newGeneration(v.host.Now()) })
}

// hurry has all data read again soon. It is for signs that are too common to put a disk in doubt.
func (v *verifier) hurry() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rereadLocked(v.state.Trust)
}

// rereadLocked stores t together with a pass that will read all data.
func (v *verifier) rereadLocked(t trust.Group) error {
	// A pass at full rate goes on, or repeated signals would keep it from ever finding anything.
	replace := v.state.Pass != nil && v.state.Pass.Kind == passScheduled
	err := v.changeLocked(func(s *verifyState) {
		s.Trust, s.Trusted, s.Owed = t, s.newGeneration(v.host.Now()), true
		if replace {
			s.Pass = nil
		}
	})
	if err != nil {
		return err
	}
	if replace {
		v.attempt.interrupt()
	}
	v.notBefore = time.Time{}
	v.wake.Ring()
	v.news.Ring()
	return nil
}

// differs reports whether there is a result, and it has a difference.
func differs(r *compare.Record) bool { return r != nil && r.Differing > 0 }

// recheck owes a quick pass if the last one found a difference, which may have been repaired.
func (v *verifier) recheck() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	running := v.state.Pass != nil && v.state.Pass.Kind != passScheduled
	if !running && !differs(v.st.Last) {
		return nil
	}
	return v.oweLocked()
}

// owe makes a quick pass due. It is for a secondary that may have changed, while the disks have not.
func (v *verifier) owe() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.oweLocked()
}

func (v *verifier) oweLocked() error {
	defer v.wake.Ring()
	return v.changeLocked(func(s *verifyState) { s.Owed = true })
}

// trustedDigests returns the stored sums that are not in doubt.
func (v *verifier) trustedDigests() compare.Digests {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.digests.Since(v.state.Trusted.Number)
}

// cannotCompare returns why the disks cannot be compared in the present mode, or nil.
func (v *verifier) cannotCompare() error {
	hint := ""
	_, _, copied := v.copy.Progress()
	switch r := v.authority.Role(); {
	case v.host.DialCompare == nil:
		hint = "this host has no connection to the secondary site for verification"
	case r.Mode == ModeFenced:
		hint = "this host is not the group's writer (its disks are fenced); start reverse replication first"
	case r.Mode == ModeWriter && v.contact.heard().lost != "": // a position names other writes at each site
		hint = "the group requires a resynchronisation; at the secondary site, run redoubt resync " + string(v.cfg.Name) + ", or fail over"
	case !r.Whole(v.journal.Head().LSN):
		hint = "the copy from the secondary site is not complete"
	case r.Mode == ModeWriter && (!copied || v.kind.backlog().unscanned > 0):
		hint = "the copy to the secondary site is not complete"
	default:
		return nil
	}
	return &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: redoubt.ErrState, Hint: hint}
}

// request begins a pass that an operator asks for, in place of an automatic one.
func (v *verifier) request(kind passKind) error {
	if err := v.cannotCompare(); err != nil {
		return err
	}
	if err := v.inspect(); err != nil {
		return err
	}
	if err := v.kind.recheckStorage(context.Background()); err != nil {
		return err
	}
	epoch := v.authority.Role().Epoch
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := v.state.Pass; p != nil && p.Kind == kind {
		return nil
	} else if p != nil && p.Kind == passRepair {
		return &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: fmt.Errorf("a repair of the group is running: %w", redoubt.ErrState), Hint: "wait for the repair, which ends with a verification"}
	}
	if err := v.beginLocked(kind, epoch); err != nil {
		return err
	}
	v.st.Err, v.st.Repaired = nil, Repair{}
	v.attempt.interrupt()
	v.wake.Ring()
	return nil
}

// prioritise turns the pass that is due into a requested one, which waits neither for other groups
// nor for the pause after a stop.
func (v *verifier) prioritise() error {
	v.mu.Lock()
	requested := v.state.Pass != nil && v.state.Pass.Kind.requested()
	v.mu.Unlock()
	if requested {
		return nil
	}
	return v.request(passRequestedQuick)
}

// stopPause is how long automatic passes wait after an operator has stopped a pass.
const stopPause = time.Hour

// stop ends a requested pass, postpones an automatic one, and waits until nothing is read any more.
func (v *verifier) stop() {
	v.mu.Lock()
	if p := v.state.Pass; p != nil && p.Kind.requested() {
		v.abandonLocked(&redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: context.Canceled})
	} else if p != nil {
		v.notBefore = v.host.Now().Add(stopPause)
	}
	a := v.attempt
	v.mu.Unlock()
	a.stop()
}

// abandonLocked ends the pass under way without a result.
func (v *verifier) abandonLocked(cause error) {
	if v.state.Pass.Kind.requested() {
		v.st.Err, v.failedAt = cause, v.host.Now()
		v.log.Error("the comparison with the secondary site failed", "err", cause, "hint", redoubt.Hint(cause))
	}
	if err := v.changeLocked((*verifyState).dropPass); err != nil {
		v.state.dropPass() // the next start runs it again, which does no harm
	}
}

// suspend keeps passes from running until resume is called.
func (v *verifier) suspend() (resume func()) {
	v.mu.Lock()
	v.suspended = true
	a := v.attempt
	v.mu.Unlock()
	a.stop()
	return func() {
		v.mu.Lock()
		v.suspended = false
		v.mu.Unlock()
		v.wake.Ring()
	}
}

// errorKept is how long the error of a requested pass stays even if a later pass has finished, so
// that the command that waits for it sees it.
const errorKept = time.Minute

// status tells about the pass that runs and the one that ran last.
func (v *verifier) status() VerifyStatus {
	v.mu.Lock()
	defer v.mu.Unlock()
	st := v.st
	if st.Last != nil && st.Last.Finished > v.failedAt.UnixNano() && v.host.Now().Sub(v.failedAt) > errorKept {
		st.Err = nil
	}
	if p := v.state.Pass; p != nil {
		st.Started, st.Background = time.Unix(0, p.Started), p.Kind == passScheduled
		st.Running = p.Kind.requested() || !st.Background && v.attempt != nil
	}
	if v.state.FullFinished != 0 {
		st.Full = time.Unix(0, v.state.FullFinished)
	}
	st.Overdue = v.state.overdue(v.settings().VerifyEvery)
	st.Trust, st.Suspicion = v.state.Trust.Status(), v.state.Trust.Warning()
	return st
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

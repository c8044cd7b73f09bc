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
//   - A suspicion or a crash moves Trusted to a new generation and owes a quick pass, which
//     therefore reads everything. Metadata thus only decides when to read; content decides the result.
//
// The state is durable, so passes and suspicions survive a restart. A suspicion ends only when a
// pass finishes that trusted nothing from before it.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/digest"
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

	Owed      bool   `json:"owed,omitempty"` // a quick pass is due
	Suspicion string `json:"suspicion,omitempty"`
	Damage    damage `json:"unprovable,omitzero"`
	Accepted  string `json:"accepted,omitempty"` // the text of the last Damage that an operator has accepted
	// Uncompared says that Suspicion includes an outside change: see suspectChange.
	Uncompared bool `json:"uncompared,omitempty"`
	// OlderJournal is the warning that warnOfOlderJournal has yet to raise.
	OlderJournal olderJournal `json:"older_journal,omitzero"`
	// Doubted are the disks that were suspected or found to differ, and not found equal since.
	Doubted []redoubt.DiskID `json:"doubted,omitempty"`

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
	capture   *capturer
	branches  *branches
	digests   *digest.Tracker
	// inspect looks for interference at once. A decision that relies on the verifier calls it first.
	inspect func() error

	wake bell.Bell // rung when the loop should look at the state again
	news bell.Bell // rung when the secondary should be told the standing

	loggedDamage atomic.Int64 // ranges since the start, or since damage was last accepted
	otherDisks   otherDisks   // only the loop uses it

	mu        sync.Mutex
	state     verifyState
	st        VerifyStatus // Done, All, Last, Err, Obstacle and Repaired
	attempt   *attempt     // nil unless the loop works on state.Pass
	suspended bool
	failedAt  time.Time // when st.Err was set
	notBefore time.Time // automatic passes wait until then
	skippedAt time.Time // state.Skipped is not tried again before then
}

func newVerifier(g *Group) *verifier {
	return &verifier{core: g.core, authority: g.authority, contact: g.contact, copy: g.copy, capture: g.capture, branches: g.branches,
		inspect: func() error { return g.interference.inspect() },
		wake:    bell.New(), news: bell.New()}
}

// load reads the state and the stored sums. The journal is open, and the disks are not yet.
func (v *verifier) load() (err error) {
	// Released versions kept a cursor and a state key while they compared.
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
	if v.state, ok, err = loadState[verifyState](v.core, verifyStateKey); err != nil {
		return err
	}
	if !ok { // stored with the first change
		v.state.Since = v.host.Now().UnixNano()
	}
	if cause := v.state.Suspicion; cause != "" {
		v.contact.unreported.Store(&cause)
	}
	// Err takes the lock under which a record becomes visible.
	v.digests, err = digest.OpenTracker(filepath.Join(v.folder(), "digests"), v.stamp(), func() { _ = v.disks.Err() })
	if err == nil {
		v.digests.SetGeneration(v.state.Current.Number)
	}
	return err
}

// stamp changes with every write to the disks.
func (v *verifier) stamp() string { return v.journal.ID() + " " + v.journal.Head().String() }

// distrustUnwatched discards the trust in stored sums if the images may have changed unnoticed.
func (v *verifier) distrustUnwatched() error {
	if v.authority.Role().Replaced {
		return v.distrust(true, "")
	}
	if v.captured() {
		return v.distrust(false, "")
	}
	for _, mark := range v.authority.identity().Images {
		if mark.Inode != 0 {
			continue
		}
		return v.distrust(false, "") // a block device shows no trace of writes while the daemon was stopped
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
	v.state = next
	v.digests.SetGeneration(next.Current.Number)
	return nil
}

// suspect records that the disks may have been changed behind the daemon's back. Health shows the
// cause at both sites until a pass has read all data again.
func (v *verifier) suspect(cause string, doubted ...redoubt.DiskID) error {
	v.log.Warn("the disks may differ from the secondary site and will be verified", "cause", cause)
	if v.authority.Role().Mode == ModeFenced {
		v.contact.unreported.Store(&cause)
	}
	return errors.Join(v.noteIfUnchecked(cause), v.noteIfGrowing(cause), v.noteIfResyncing(cause), v.distrust(true, cause, doubted...))
}

// hurry has all data read again soon, without a warning. It is for a start after a crash.
func (v *verifier) hurry() error { return v.distrust(true, "") }

func (v *verifier) distrust(owed bool, suspicion string, doubted ...redoubt.DiskID) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	// A pass at full rate goes on, or repeated signals would keep it from ever finding anything.
	replace := owed && v.state.Pass != nil && v.state.Pass.Kind == passScheduled
	err := v.changeLocked(func(s *verifyState) {
		s.Trusted, s.Owed = s.newGeneration(v.host.Now()), s.Owed || owed
		if suspicion != "" {
			s.Suspicion = suspicion
		}
		for _, id := range doubted {
			s.doubtDisk(id)
		}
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

// recheck owes a quick pass if the last one found a difference, which may have been repaired.
func (v *verifier) recheck() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	running := v.state.Pass != nil && v.state.Pass.Kind != passScheduled
	if !running && (v.st.Last == nil || v.st.Last.Differing == 0) {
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
	case r.Mode == ModeWriter && (!copied || v.capture.status().Unscanned > 0):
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
	if err := v.capture.reopenStorage(); err != nil {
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
	st.Overdue, st.Suspicion = v.state.overdue(v.settings().VerifyEvery), v.state.Suspicion
	if d := v.state.Damage; d.Cause != "" {
		st.Suspicion = d.String()
	}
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

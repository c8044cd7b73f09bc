package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/disk/verifyschedule"
)

// passKind says why a pass runs, and so how.
type passKind string

const (
	passScheduled      passKind = "scheduled"       // full, in parts
	passQuick          passKind = "quick"           // automatic, at full rate
	passRequested      passKind = "requested"       // full, at full rate
	passRequestedQuick passKind = "requested-quick" // at full rate
	passSkipped        passKind = "skipped"         // only verifyState.Skipped; it is never stored and has no result
	passHeal           passKind = "heal"            // sends lost data again; it is never stored and has no result
	passRepair         passKind = "repair"          // repairs what differs, and then is a quick pass
)

func (k passKind) requested() bool {
	return k == passRequested || k == passRequestedQuick || k == passRepair
}
func (k passKind) full() bool { return k == passScheduled || k == passRequested }

const (
	// partBytes is how much a scheduled pass reads over one connection before it pauses.
	partBytes = 32 << 20
	// maxFound bounds the differing ranges that a pass in parts stores.
	maxFound = 200
	// holeSamples is how many chunks of holes are read, at least, by a pass that reads all data.
	holeSamples = 256
	// holeRate is the most bytes a second of holes that a scheduled pass reads, over its duration.
	holeRate = 64 << 20
	// verifyCatchUp is how long a pass waits for the secondary to receive recent writes.
	verifyCatchUp = 30 * time.Second
	// verifySettle is how long a requested pass waits for a point with the disks that there are
	// here: for the commit after one has joined, for all that was written before one left.
	verifySettle = 30 * time.Second
)

// errDisksChanged marks an attempt during which a disk joined, left or grew.
var errDisksChanged = errors.New("a disk was added, removed or resized during the verification")

// pass is one comparison of all disks. Only Next and Found change, under verifier.mu.
type pass struct {
	Kind    passKind      `json:"kind"`
	Epoch   redoubt.Epoch `json:"epoch"`
	Trusts  generation    `json:"trusts"`
	Started int64         `json:"started"`

	// Where a scheduled pass continues, and the figures of its earlier parts.
	Next  compare.Place  `json:"next"`
	Found compare.Record `json:"found"`
}

// attempt is the work on a pass over one connection.
type attempt struct {
	pass   *pass
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
}

// interrupt and stop may be called on a nil attempt.
func (a *attempt) interrupt() {
	if a != nil {
		a.cancel()
	}
}

func (a *attempt) stop() {
	if a != nil {
		a.cancel()
		<-a.done
	}
}

// beginLocked makes a new pass the one under way.
func (v *verifier) beginLocked(kind passKind, epoch redoubt.Epoch) error {
	now := v.host.Now()
	if v.st.Last == nil {
		v.news.Ring() // the secondary learns when the first proof is overdue
	}
	return v.changeLocked(func(s *verifyState) {
		s.dropPass()
		s.Pass = &pass{Kind: kind, Epoch: epoch, Trusts: s.Trusted, Started: now.UnixNano()}
		if kind.full() {
			s.Pass.Trusts = s.newGeneration(now)
		}
		if kind == passQuick { // once it is stored as the pass under way, it is no longer owed
			s.Owed = false
		}
	})
}

func (v *verifier) newAttemptLocked(ctx context.Context, p *pass) *attempt {
	a := &attempt{pass: p, done: make(chan struct{})}
	a.ctx, a.cancel = context.WithCancel(ctx)
	v.attempt = a
	return a
}

// work runs an attempt and returns the pause before the next one. An interruption is no error.
func (v *verifier) work(a *attempt) (wait time.Duration, err error) {
	defer func() {
		if a.ctx.Err() != nil {
			wait, err = 0, nil
		}
		a.cancel()
		v.mu.Lock()
		v.attempt = nil
		v.mu.Unlock()
		close(a.done)
	}()
	disks, shipped := v.authority.identity().members(), v.shipped()
	run := func() (err error) {
		wait, err = v.kind.compare(a)
		return err
	}
	switch a.pass.Kind {
	case passScheduled, passSkipped:
		err = v.host.verifying.scheduled.do(a.ctx, run)
	case passQuick, passHeal:
		err = v.host.verifying.quick.do(a.ctx, run)
	default:
		err = run()
	}
	if unreadable, ok := errors.AsType[readError](err); ok && v.status().Suspicion == "" {
		err = errors.Join(err, v.report(trust.SuspectedChange, "a disk cannot be read: "+unreadable.Error(), unreadable.disk))
	}
	if _, gap := v.custody.Gap(); gap && (errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrGap)) {
		err = &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: fmt.Errorf("the journal has dropped writes, and replication has not caught up yet: %w", redoubt.ErrGap),
			Hint: "try again when redoubt status shows the group as Protected"}
	}
	if err != nil && !slices.Equal(disks, v.authority.identity().members()) {
		err = fmt.Errorf("%w: %w", errDisksChanged, err)
	} else if errors.Is(err, compare.ErrDisksDiffer) {
		err = cmp.Or(v.noteOtherDisks(disks, shipped), err)
	}
	return wait, err
}

// otherDisks records an attempt that found other disks or sizes at the secondary.
type otherDisks struct {
	here []redoubt.Disk
	head redoubt.Position
}

// noteOtherDisks raises a suspicion if the secondary still has other disks after it has received
// all records that could explain the difference. shipped is from before the attempt.
func (v *verifier) noteOtherDisks(here []redoubt.Disk, shipped redoubt.LSN) error {
	first, head := v.otherDisks, v.journal.Head()
	_, gap := v.custody.Gap()
	if gap || first.head.Epoch != head.Epoch || !slices.Equal(first.here, here) {
		v.otherDisks = otherDisks{here, head}
		return nil
	}
	if shipped < first.head.LSN || !v.servesDisks || v.status().Suspicion != "" {
		return nil
	}
	return v.report(trust.SuspectedChange, "the newest recovery point has other disks or disk sizes than the host; if this persists, run redoubt resync "+string(v.cfg.Name), diskIDs(here)...)
}

// offeredDisks returns the disks that this host brings to a comparison. A replica offers all, because
// the failover may have come before it heard that a new disk had joined the recovery points.
func (v *verifier) offeredDisks() []redoubt.Disk {
	if v.authority.Role().Mode == ModeReplica {
		return v.authority.identity().Disks
	}
	return v.authority.identity().members()
}

// comparedDisks returns the disks that a pass covers.
func (v *verifier) comparedDisks() []redoubt.Disk {
	disks := v.offeredDisks()
	if v.authority.Role().Mode == ModeWriter {
		return disks
	}
	w := v.contact.heard().welcome
	if w == nil {
		return nil
	}
	return disksNotIn(disks, disksNotIn(disks, w.Disks))
}

// differingDisks returns the disks that differ according to r. If r lists only some of the
// differences, any disk may have the others.
func (v *verifier) differingDisks(r *compare.Record) (ids []redoubt.DiskID) {
	blocks := uint64(0)
	for _, x := range r.Extents {
		ids, blocks = append(ids, x.Disk), blocks+(x.Extent.Len+compare.LeafSize-1)/compare.LeafSize
	}
	if blocks < r.Differing {
		ids = append(ids, diskIDs(v.comparedDisks())...)
	}
	return ids
}

// compareOnce compares one part of a scheduled pass, or all of another. from is nil unless the disks
// are read from a cut.
func (v *verifier) compareOnce(a *attempt, from *reading) (wait time.Duration, err error) {
	p := a.pass
	writes := v.digests.Watch(v.journal)
	defer writes.Close()
	c, err := v.contact.dialCompare(a.ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	o := v.compareOptions(p, writes)
	if from != nil {
		o.Writes = cutWrites{writes, from}
	}
	if p.Kind == passSkipped {
		return 0, v.compareSkipped(a.ctx, c, o)
	}
	if p.Kind == passHeal {
		return 0, v.heal(a.ctx, c, o, from)
	}
	if p.Kind == passRepair {
		if err := v.repair(a.ctx, c, o); err != nil {
			return 0, err
		}
	}
	budget := uint64(0)
	if p.Kind == passScheduled || v.readsCuts() {
		budget = partBytes
	}
	if from != nil && o.Rate > 0 { // a cut can end only between two parts
		budget = min(budget, uint64(o.Rate))
	}
	passedBefore, began := v.status().Done, time.Now()
	part, err := compare.VerifyPart(a.ctx, c, o, p.Next, budget)
	if err == nil && from != nil {
		err = unavailable(from.cut.Check())
	}
	if err == nil {
		err = v.noteSkipped(part.Skipped)
	}
	switch {
	case err != nil:
		return 0, err
	case part.Differing == 0 && v.leavesDoubt(part):
		return 0, &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name),
			Err:  fmt.Errorf("%d blocks that may differ were written to during the verification, and cannot be compared yet: %w", part.Unsettled, redoubt.ErrState),
			Hint: "the secondary site must receive these writes first: resume replication or wait until it has caught up, and try again"}
	case part.Done:
		return 0, v.finish(a, c, addPart(p, part.Record), part.Behind && p.Kind.requested())
	case part.Differing > 0 && p.Kind == passScheduled: // the rest should not take days
		return 0, v.report(trust.SuspectedChange, fmt.Sprintf("background verification found %d blocks of 4 KiB that differ", part.Differing), v.differingDisks(&part.Record)...)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Pass != p {
		return 0, nil
	}
	p.Next, p.Found, v.st.Obstacle = part.Next, addPart(p, part.Record), nil
	p.Found.Extents = p.Found.Extents[:min(len(p.Found.Extents), maxFound)]
	every := v.settings().VerifyEvery
	if p.Kind == passScheduled && v.host.Now().Before(v.state.overdue(every)) {
		share := float64(part.Passed-min(passedBefore, part.Passed)) / float64(part.Blocks)
		allowed := verifyschedule.Allowance(every, share, time.Duration(part.Finished-part.Started))
		wait = v.host.verifying.pause(part.Cost, time.Since(began), allowed)
	}
	return wait, v.putState(verifyStateKey, v.state)
}

// leavesDoubt reports whether a part has skipped blocks that are known or suspected to differ.
// It must then not count as a proof.
func (v *verifier) leavesDoubt(part compare.Part) bool {
	st := v.status()
	if !differs(st.Last) {
		return part.Behind && st.Suspicion != ""
	}
	return part.Behind || slices.ContainsFunc(part.Skipped, func(skipped compare.DiskExtent) bool {
		return slices.ContainsFunc(st.Last.Extents, func(x compare.DiskExtent) bool {
			return x.Disk == skipped.Disk && !x.Extent.Intersect(skipped.Extent).Empty()
		})
	})
}

func (v *verifier) compareOptions(p *pass, writes compare.Writes) compare.Options {
	o := compare.Options{
		Group: v.cfg.Name, UUID: v.authority.uuid(), Names: v.offeredDisks,
		Disks: uncachedDisks{v.disks}, Writes: writes, Now: v.host.Now,
		Digests: v.digests.Since(p.Trusts.Number), Stored: !p.Kind.full(), Witness: v.digests, CatchUp: verifyCatchUp, HoleStride: v.holeStride(p),
		// A replica keeps the disks and sizes that it got after the point of the failover.
		Common: v.authority.Role().Mode == ModeReplica,
		Progress: func(done, all uint64) {
			v.mu.Lock()
			defer v.mu.Unlock()
			if v.state.Pass == p {
				v.st.Done, v.st.All = done, all
			}
		},
	}
	o.Rate, o.Pacer = v.compareLimits()
	if p.Kind.requested() {
		o.Settle = verifySettle
	}
	if v.readsCuts() {
		o.CatchUp, o.Settle = cutCatchUp, 0
	}
	return o
}

// holeStride returns one in how many chunks of holes a pass reads. Only a scheduled pass has the
// time to read them all. The first one takes samples, so that a new group is soon verified.
func (v *verifier) holeStride(p *pass) uint64 {
	v.mu.Lock()
	lastFull, first := v.state.FullSince, v.state.FullFinished == 0
	v.mu.Unlock()
	if p.Trusts.Number <= lastFull.Number {
		return 0
	}
	size := uint64(0)
	for _, d := range v.authority.identity().members() {
		size += d.Size
	}
	affordable := uint64(holeSamples * compare.ChunkSize)
	if p.Kind == passScheduled && !first {
		affordable = max(affordable, uint64(v.settings().VerifyEvery.Seconds()/2)*holeRate)
	}
	return (size + affordable - 1) / affordable
}

// addPart returns the figures of a pass after one more part.
func addPart(p *pass, r compare.Record) compare.Record {
	r.Started, r.Finished, r.Passes = p.Started, max(p.Started, r.Finished), max(r.Passes, p.Found.Passes)
	r.Moved += p.Found.Moved
	if p.Found.Differing > 0 {
		r.Differing, r.ChangedLocally, r.ChangedRemotely = r.Differing+p.Found.Differing, r.ChangedLocally+p.Found.ChangedLocally, r.ChangedRemotely+p.Found.ChangedRemotely
		r.Extents = slices.Concat(p.Found.Extents, r.Extents)
	}
	r.Unsettled = min(r.Blocks, r.Unsettled+p.Found.Unsettled)
	r.HashBytes += p.Found.HashBytes
	r.ReadBytes += p.Found.ReadBytes
	return r
}

// finish records the result of a pass at both sites. again says that blocks were skipped for
// which a quick pass is owed.
func (v *verifier) finish(a *attempt, c *compare.Client, r compare.Record, again bool) error {
	p := a.pass
	if role := v.authority.Role(); role.Epoch != p.Epoch || role.Mode == ModeFenced {
		return &redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: fmt.Errorf("the group failed over or started a new epoch during the verification: %w", redoubt.ErrState)}
	}
	v.disks.DropSharedCache() // clients must read what was verified
	if err := c.Report(r); err != nil {
		return err
	}
	if r.Differing > 0 {
		v.log.Error("the disks differ from the secondary site's copy", "position", r.At.String(), "blocks", r.Differing, "of", r.Blocks)
	} else {
		v.log.Info("verification passed: the disks are what the secondary site has stored", "position", r.At.String(), "blocks", r.Blocks, "unsettled", r.Unsettled, "root", r.Root.String())
	}
	v.digests.Complete(v.authority.identity().members())
	if r.Differing == 0 && r.Unsettled == 0 {
		v.authority.step.Lock()
		err := v.authority.trustDisks()
		v.authority.step.Unlock()
		if err != nil {
			return err
		}
	}
	differing, uncompared := v.differingDisks(&r), diskIDs(disksNotIn(v.authority.identity().Disks, v.comparedDisks()))
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.remember(&r); err != nil {
		return err
	}
	v.st.Last = &r
	defer v.news.Ring()
	return v.changeLocked(func(s *verifyState) {
		if s.Pass == p {
			s.Pass = nil
		}
		if p.Trusts.Number > s.FullSince.Number {
			s.FullSince, s.FullFinished = p.Trusts, r.Finished
		}
		s.judgeBacklog(p, differing)
		if p.Trusts.Number >= s.Trusted.Number {
			// All sums are now at least that recent. After a difference, an owed pass may show its repair.
			s.Trusted, s.Owed = p.Trusts, s.Owed && r.Differing > 0
			s.Trust = afterPass(s.Trust, &r, uncompared)
		}
		cause := fmt.Sprintf("a verification found that %d blocks of 4 KiB differ between the sites", r.Differing)
		s.Trust = s.Trust.Apply(trust.Report{Event: trust.PossibleChange, Cause: cause}, differing...)
		s.Owed = s.Owed || again
	})
}

// uncachedDisks reads a group's disks past the page cache.
type uncachedDisks struct{ *blockdev.Group }

// readError is the failure to read a disk of this host.
type readError struct {
	error
	disk redoubt.DiskID
}

func (e readError) Unwrap() error { return e.error }

// ReadCurrent implements compare.Disks.
func (d uncachedDisks) ReadCurrent(id redoubt.DiskID, p []byte, off uint64) error {
	err := d.ReadUncached(id, p, off)
	notOpen := errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrClosed) || errors.Is(err, redoubt.ErrUnavailable)
	if err != nil && !notOpen {
		return readError{err, id}
	}
	return err
}

// readsCuts reports whether the disks can be read only while a cut is open.
func (v *verifier) readsCuts() bool {
	return v.copiesInCuts && v.authority.Role().Mode == ModeWriter
}

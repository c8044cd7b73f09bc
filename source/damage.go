package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// damage is a warning that no comparison can clear. An image was damaged while it held the only copy
// of some data, so replicating the image makes the sites equally wrong. It stays until an operator
// accepts it. The checksums of package dropped decide; where they are missing, a suspicion suffices.
type damage struct {
	Cause string           `json:"cause"`
	After redoubt.Position `json:"after"` // the last position that is not affected
}

func (d damage) String() string {
	if states.IsDamage(d.Cause) { // the whole warning, as the secondary site has kept it
		return d.Cause
	}
	return states.Damage(d.After.String(), d.Cause)
}

// maxLoggedDamage is how many damaged ranges are logged for one warning.
const maxLoggedDamage = 1000

// noteDamage raises the warning durably, unless there already is one.
func (v *verifier) noteDamage(cause string) error {
	after := redoubt.Position{Epoch: v.journal.Epoch(), LSN: v.shipped()}
	if gap, ok := v.journal.Gap(); ok {
		after.LSN = gap.From
	}
	return v.raiseDamage(damage{cause, after})
}

func (v *verifier) raiseDamage(d damage) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Damage.Cause != "" {
		return nil
	}
	defer v.wake.Ring()
	defer v.news.Ring()
	return v.changeLocked(func(s *verifyState) {
		s.Damage = d
		s.Trusted, s.Owed = s.newGeneration(v.host.Now()), true // other blocks may be damaged too
	})
}

// acceptDamage ends the warning.
func (v *verifier) acceptDamage() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.Damage.Cause == "" {
		return nil
	}
	v.log.Warn("an operator has accepted possible damage", "warning", v.state.Damage.String())
	v.loggedDamage.Store(0)
	defer v.news.Ring()
	return v.changeLocked(func(s *verifyState) { s.Accepted, s.Damage = s.Damage.String(), damage{} })
}

func (v *verifier) lastAccepted() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Accepted
}

// warnTimeout bounds one attempt to store the warning at the secondary.
const warnTimeout = 10 * time.Second

// replicatedDisks reads the data that one sender copies. The warning must reach the secondary before
// the damage does, because a relay can deliver the damage after this host is lost.
type replicatedDisks struct {
	*verifier
	ctx    context.Context
	warned atomic.Value // the last warning that the secondary has stored
}

// ReadCurrent implements ship.SenderOptions.Current.
func (r *replicatedDisks) ReadCurrent(id redoubt.DiskID, p []byte, off uint64) error {
	if err := r.readChecked(id, p, off); err != nil {
		return err
	}
	warning := r.status().Suspicion
	if !states.IsDamage(warning) || r.warned.Load() == warning {
		return nil
	}
	if _, gap := r.custody.Gap(); !gap || r.host.DialCompare == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, warnTimeout)
	defer cancel()
	err := r.host.verifying.standing.do(ctx, func() error { return r.tellStanding(ctx) })
	// Other errors, such as that of an older version, would stop replication for good.
	if ctx.Err() != nil || errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrDenied) {
		return fmt.Errorf("the secondary site must first be warned of damaged data: %w", errors.Join(err, redoubt.ErrUnavailable))
	}
	r.warned.Store(warning)
	return nil
}

// readChecked reads data for a copy of the disks, and raises the warning before it returns damage.
func (v *verifier) readChecked(id redoubt.DiskID, p []byte, off uint64) error {
	damaged, err := v.dropped.Read(v.disks, id, p, off)
	if err != nil {
		return err
	}
	for _, e := range damaged {
		if v.loggedDamage.Add(1) <= maxLoggedDamage {
			v.log.Error("an image has lost data that was not replicated yet", "disk", v.diskName(id), "offset", e.Off, "bytes", e.Len)
		}
	}
	if len(damaged) > 0 {
		return v.noteDamage(fmt.Sprintf("the image of disk %s no longer holds an unreplicated write at offset %d; the host's log lists the damaged ranges", v.diskName(id), damaged[0].Off))
	}
	return v.noteIfDoubted(id)
}

func (v *verifier) diskName(id redoubt.DiskID) string {
	for _, d := range v.authority.identity().Disks {
		if d.ID == id {
			return d.Name
		}
	}
	return id.String()
}

// checkDropped checks all dropped writes. It is for a gap that ends without a catch-up.
func (v *verifier) checkDropped(ctx context.Context) error {
	var buf []byte
	for _, d := range v.authority.identity().Disks {
		for e, ok := v.dropped.NextWritten(d.ID, 0); ok && e.Off < d.Size; e, ok = v.dropped.NextWritten(d.ID, e.End()) {
			buf = slices.Grow(buf[:0], int(e.Len))[:min(e.Len, d.Size-e.Off)]
			if err := errors.Join(ctx.Err(), v.readChecked(d.ID, buf, e.Off)); err != nil {
				return err
			}
		}
	}
	return v.inspectBeforeGapEnds()
}

// doubt returns why the images may be damaged, or "". That is a suspicion, or the difference that confirmed it.
func (v *verifier) doubt() string {
	st := v.status()
	if st.Suspicion == "" && st.Last != nil && st.Last.Differing > 0 {
		return fmt.Sprintf("a verification found that %d blocks of 4 KiB differ between the sites", st.Last.Differing)
	}
	return st.Suspicion
}

// noteIfUnchecked turns a suspicion into the warning if writes were dropped and their checksums are missing.
func (v *verifier) noteIfUnchecked(suspicion string) error {
	if _, gap := v.custody.Gap(); !gap || suspicion == "" || v.dropped.Complete() {
		return nil
	}
	return v.noteDamage("the journal had dropped unreplicated writes, their checksums are missing, and " + suspicion)
}

// noteIfGrowing turns a new suspicion into the warning while the data in a grown range awaits its copy.
func (v *verifier) noteIfGrowing(suspicion string) error {
	if !v.dropped.HasIncluded() || v.authority.Role().Mode != ModeWriter {
		return nil
	}
	return v.noteDamage("before the new range of a grown disk was copied, " + suspicion)
}

// noteIfResyncing turns a new suspicion into the warning while the images are copied over an older
// history. The operator has vouched for them only as they were when the copy began. A failover does
// not end the copy, because it can be cancelled.
func (v *verifier) noteIfResyncing(suspicion string) error {
	st, _, err := loadCopyState(v.journal, copyKey)
	role := v.authority.Role()
	switch {
	case err != nil || st.Done || role.Mode == ModeReplica:
		return err
	case st.Resync != nil:
		return v.raiseDamage(damage{"during a resynchronisation, " + suspicion, st.Resync.Base})
	case st.Zeros && v.authority.held().State != stateUnprotected:
		fork, _ := role.Lineage.Find(role.Epoch)
		return v.raiseDamage(damage{"during the copy after group protect, " + suspicion, redoubt.Position{Epoch: fork.Parent, LSN: fork.At}})
	}
	return nil
}

// suspectOffline is suspect for a change that is found at the start. It may come from a restore of the
// whole host, unless the journal is already abandoned or the image left its path while the daemon ran.
func (v *verifier) suspectOffline(id redoubt.DiskID, cause string, leftItsPath bool) error {
	v.contact.unreported.Store(&cause)
	if _, abandoned := v.abandonedAfter(); abandoned || leftItsPath {
		return v.suspectChange(id, cause)
	}
	return v.suspect(cause, id)
}

// suspectChange is suspect for an outside change that a pass must examine before the disks are copied.
func (v *verifier) suspectChange(id redoubt.DiskID, cause string) error {
	if err := v.suspect(cause, id); err != nil || v.authority.held().State == stateUnprotected {
		return err
	}
	defer v.news.Ring()
	return v.change(func(s *verifyState) { s.Uncompared = s.Suspicion != "" })
}

// uncomparedChange returns the outside change that no pass has examined yet, or "".
func (v *verifier) uncomparedChange() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.state.Uncompared {
		return ""
	}
	return v.state.Suspicion
}

// noteIfUncompared raises the warning if a copy over base begins before a pass has examined an outside
// change. Nobody knows what it changed, and afterwards the sites are equal.
func (v *verifier) noteIfUncompared(w ship.Welcome, base redoubt.Position) error {
	cause := cmp.Or(v.uncomparedChange(), w.Uncompared)
	if cause == "" {
		return nil
	}
	return v.raiseDamage(damage{"the disks were copied without a verification after " + cause, base})
}

// noteIfOrderedUnseen raises the warning if an order to copy over base was already waiting when the host
// returned, restored or with a changed image. No status can have shown that to the operator.
func (v *verifier) noteIfOrderedUnseen(w ship.Welcome, base redoubt.Position) error {
	cause := w.Restored
	if w.Compare.IsZero() && v.contact.seenUnprotected.Load() {
		cause = "" // it had returned before group protect
	}
	if change := v.contact.unreported.Load(); change != nil {
		cause = *change
	}
	if cause == "" {
		return nil
	}
	return v.raiseDamage(damage{"a copy of the disks was ordered before the host could report that " + cause, base})
}

// noteIfHalfCopied raises the warning if a resynchronisation from base begins on disks that reverse
// replication has overwritten only in part. It is not refused, because the operator may have restored them.
func (v *verifier) noteIfHalfCopied(base redoubt.Position) error {
	if r := v.authority.Role(); r.Mode != ModeReplica || r.Whole(v.journal.Head().LSN) {
		return nil
	}
	return v.raiseDamage(damage{"a resynchronisation began although the copy from the secondary site had not finished, so the disks can mix old and new data", base})
}

// inspectBeforeGapEnds inspects the images, and raises the warning if they are in doubt and the
// checksums of dropped writes are missing.
func (v *verifier) inspectBeforeGapEnds() error {
	if err := v.inspect(); err != nil {
		return err
	}
	return v.noteIfUnchecked(v.doubt())
}

// endCatchUp has the result of a catch-up compared, because metadata has decided what it copied.
func (v *verifier) endCatchUp() error {
	if err := v.inspectBeforeGapEnds(); err != nil {
		return err
	}
	if _, gap := v.custody.Gap(); !gap || v.settings().VerifyEvery == 0 {
		return nil
	}
	return v.owe()
}

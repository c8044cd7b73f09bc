package source

// The verifier keeps the trust in the group's disks. Detectors, passes and copies report events,
// package trust decides, and this file supplies the circumstances and stores the result.

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/ship"
)

func (v *verifier) trust() trust.Group {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Trust
}

// doubts reports whether there is evidence that a disk has changed.
func (v *verifier) doubts(id redoubt.DiskID) bool { return v.trust().Disks[id].Doubt >= trust.Possible }

// doubtsAny reports whether a disk is damaged, or has shown a sign of a change that no verification has cleared.
func (v *verifier) doubtsAny() bool {
	worst := v.trust().Worst()
	return worst.Damaged || worst.Doubt >= trust.Overruled
}

// DiskInDoubt reports whether a disk's image was changed outside Redoubt or found to differ, and has
// not been found equal since.
func (g *Group) DiskInDoubt(name string) bool {
	err := g.verify.inspect()
	d, ok := g.authority.identity().disk(name)
	return ok && (err != nil || g.verify.trust().Disks[d.ID].Doubt >= trust.Overruled)
}

func (v *verifier) allDisks() []redoubt.DiskID { return diskIDs(v.authority.identity().Disks) }

// record applies a report durably. After a new doubt or new damage, all data is read again.
func (v *verifier) record(r trust.Report, ids ...redoubt.DiskID) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	old, next := v.state.Trust, v.state.Trust.Apply(r, ids...)
	if r.Event.Raises() != trust.NoDoubt || next.Damage != old.Damage {
		return v.rereadLocked(next)
	}
	if maps.Equal(next.Disks, old.Disks) {
		return nil
	}
	return v.changeLocked(func(s *verifyState) { s.Trust = next })
}

// report takes an event from a detector.
func (v *verifier) report(e trust.Event, cause string, ids ...redoubt.DiskID) error {
	if e.Raises() >= trust.Suspected {
		v.log.Warn("the disks may differ from the secondary site and will be verified", "cause", cause)
		if opening := v.disks == nil; opening || v.authority.Role().Mode == ModeFenced {
			v.contact.unreported.Store(true)
		}
	}
	if e == trust.ObservedChange && v.authority.held().State == stateUnprotected {
		e = trust.SuspectedChange // no verification is possible, so group protect must be able to clear it
	}
	c, err := v.copyUnderWay()
	if err != nil {
		return err
	}
	return v.record(c.report(e, cause), ids...)
}

// reportWeakSign takes a sign that is usually harmless. It only starts a verification, unless a copy
// that nobody has cleared would hide the change from that.
func (v *verifier) reportWeakSign(cause string, id redoubt.DiskID) error {
	c, err := v.copyUnderWay()
	if err == nil && c.kind == trust.Unchecked {
		return v.record(c.report(trust.PossibleChange, cause), id)
	}
	return errors.Join(err, v.hurry())
}

// reportDamage takes the news that the recovery points after a position lack data for good.
func (v *verifier) reportDamage(after redoubt.Position, cause string, ids ...redoubt.DiskID) error {
	return v.record(trust.Report{Event: trust.FoundDamaged, After: after, Damage: cause}, ids...)
}

// copying describes a copy of the disks' content to the secondary site.
type copying struct {
	kind  trust.Copy
	after redoubt.Position // the last position that does not depend on it
	intro string           // in a warning of damage, the words before the cause of the doubt
}

func (c copying) report(e trust.Event, cause string) trust.Report {
	return trust.Report{Event: e, Cause: cause, Copy: c.kind, After: c.after, Damage: c.intro + cause}
}

// copyUnderWay returns the unfinished copy that is least protected against a change to an image.
// A failover does not end a copy, because the failover can be cancelled.
func (v *verifier) copyUnderWay() (copying, error) {
	role := v.authority.Role()
	_, gap := v.custody.Gap()
	st, _, err := loadCopyState(v.journal, copyKey)
	switch {
	case gap && !v.dropped.Complete():
		return copying{trust.Unchecked, v.lastIntact(), "the journal had dropped unreplicated writes, their checksums are missing, and "}, nil
	case role.Mode == ModeWriter && v.dropped.HasIncluded():
		return copying{trust.Continuing, v.lastIntact(), "before the new range of a grown disk was copied, "}, nil
	case err != nil || st.Done || role.Mode == ModeReplica:
	case st.Resync != nil:
		return copying{trust.Continuing, st.Resync.Base, "during a resynchronisation, "}, nil
	case st.Zeros && v.authority.held().State != stateUnprotected:
		fork, _ := role.Lineage.Find(role.Epoch)
		return copying{trust.Continuing, redoubt.Position{Epoch: fork.Parent, LSN: fork.At}, "during the copy after group protect, "}, nil
	}
	return copying{kind: trust.Safe}, err
}

// lastIntact returns the last position that nothing which is now read from the images can affect.
func (v *verifier) lastIntact() redoubt.Position {
	if gap, ok := v.journal.Gap(); ok {
		return redoubt.Position{Epoch: v.journal.Epoch(), LSN: gap.From}
	}
	return redoubt.Position{Epoch: v.journal.Epoch(), LSN: v.shipped()}
}

// reportCopy reports that c takes the disks as they are.
func (v *verifier) reportCopy(c copying, ids ...redoubt.DiskID) error {
	return v.record(c.report(trust.Copied, v.trust().Cause), ids...)
}

// reportOrder reports the order in w to copy all disks over base. That counts as reading them,
// because a block that the copy skips is a statement about the disk too.
func (v *verifier) reportOrder(w ship.Welcome, base redoubt.Position) error {
	resync := !w.Compare.IsZero()
	overPoints := resync || base.LSN > 0
	if !overPoints || !resync && v.contact.seenUnprotected.Load() { // it had returned before group protect
		w.Restored = ""
	}
	c := copying{trust.Ordered, base, "the disks were copied without a verification after "}
	if overPoints && (w.Restored != "" || v.contact.unreported.Load()) {
		c = copying{trust.OrderedUnseen, base, "a copy of the disks was ordered before the host could report that "}
	}
	if err := v.reportCopy(c, v.allDisks()...); err != nil {
		return err
	}
	if cause := cmp.Or(w.Restored, w.Uncompared); cause != "" { // the secondary knows what this host has forgotten
		return v.record(c.report(trust.PossibleChange, cause), diskIDs(v.authority.identity().members())...)
	}
	return nil
}

// beginResync reports that the operator has chosen the images' content. It owes a pass even without
// a schedule, because the secondary may remember a difference that this host has forgotten.
func (v *verifier) beginResync(base redoubt.Position) error {
	// This is not refused, because the operator may have restored the disks.
	if v.authority.Role().partialReplica(v.journal.Head().LSN) {
		const cause = "a resynchronisation began although the copy from the secondary site had not finished, so the disks can mix old and new data"
		if err := v.reportDamage(base, cause, v.allDisks()...); err != nil {
			return err
		}
	}
	return v.change(func(s *verifyState) {
		s.Trust = s.Trust.Apply(trust.Report{Event: trust.Approved}, listed(s.Trust)...)
		s.OlderJournal, s.Owed = olderJournal{}, true
	})
}

// listed returns the disks that are not trusted, including removed ones.
func listed(t trust.Group) []redoubt.DiskID { return slices.Collect(maps.Keys(t.Disks)) }

// acceptDamage ends the warning of damage.
func (v *verifier) acceptDamage() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.state.Trust
	if !t.Worst().Damaged {
		return nil
	}
	v.log.Warn("an operator has accepted possible damage", "warning", t.Warning())
	v.loggedDamage.Store(0)
	return v.changeLocked(func(s *verifyState) {
		s.Accepted, s.Trust = t.Warning(), t.Apply(trust.Report{Event: trust.Accepted}, listed(t)...)
	})
}

// afterPass returns the trust after a pass that has read everything again since the last doubt. It says
// nothing of a disk that the secondary lacks, as after a failover to a point from before the disk was added.
func afterPass(t trust.Group, r *compare.Record, uncompared []redoubt.DiskID) trust.Group {
	t = t.Apply(trust.Report{Event: trust.Examined}, listed(t)...)
	if r.Differing > 0 {
		return t
	}
	equal := slices.DeleteFunc(listed(t), func(id redoubt.DiskID) bool { return slices.Contains(uncompared, id) })
	return t.Apply(trust.Report{Event: trust.FoundEqual}, equal...)
}

// beginProof returns a function that ends the present doubts about a captured VM's disks, unless new
// ones arise first. A failback does not wait for this host's own pass, and its first cut would turn
// the doubts into damage. The function also records the proof for provenIn.
func (v *verifier) beginProof() (proven func() error) {
	covered := slices.DeleteFunc(diskIDs(v.comparedDisks()), func(id redoubt.DiskID) bool { return !v.doubts(id) })
	epoch := v.journal.Epoch()
	v.mu.Lock()
	defer v.mu.Unlock()
	trusted, voided := v.state.Trusted, v.voided
	return func() error {
		v.mu.Lock()
		v.proof = storageProof{epoch, trusted, voided, time.Now()}
		v.mu.Unlock()
		if v.watchesDisks || len(covered) == 0 {
			return nil
		}
		return v.change(func(s *verifyState) {
			if s.Trusted == trusted {
				s.Trust = s.Trust.Apply(trust.Report{Event: trust.FoundEqual}, covered...)
			}
		})
	}
}

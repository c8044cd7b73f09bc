package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// A pass says nothing about a disk that the secondary lacks, as after a failover to a point from
// before the disk was added. So doubts are also kept for each disk, in verifyState.Doubted. If such
// a disk is copied before a pass has found it equal, the doubt becomes a warning of damage.

func (s *verifyState) doubtDisk(id redoubt.DiskID) { s.Doubted = append(without(s.Doubted, id), id) }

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

// updateDoubts takes the result of a pass over the given disks.
func (s *verifyState) updateDoubts(p *pass, disks []redoubt.Disk, r *compare.Record) {
	if r.Differing == 0 && p.Trusts.Number >= s.Trusted.Number {
		for _, d := range disks {
			s.Doubted = without(s.Doubted, d.ID)
		}
	}
	for _, x := range r.Extents {
		s.doubtDisk(x.Disk)
	}
}

// beginProof returns a function that ends the present doubts about a captured VM's disks, unless new
// ones arise first. A failback does not wait for this host's own pass, and its first cut would turn
// the doubts into the warning.
func (v *verifier) beginProof() (proven func() error) {
	covered := slices.DeleteFunc(diskIDs(v.comparedDisks()), func(id redoubt.DiskID) bool { return !v.doubts(id) })
	v.mu.Lock()
	defer v.mu.Unlock()
	trusted := v.state.Trusted
	return func() error {
		if !v.captured() || len(covered) == 0 {
			return nil
		}
		return v.change(func(s *verifyState) {
			for _, id := range covered {
				if s.Trusted == trusted {
					s.Doubted = without(s.Doubted, id)
				}
			}
		})
	}
}

// copiesAgain reports whether a copy that is read now must be one that the secondary has lost, as
// after its restore. The epoch's own copy has been verified, and no catch-up is pending.
func (v *verifier) copiesAgain() bool {
	_, gap := v.custody.Gap()
	last := v.status().Last
	return !gap && last != nil && last.At.Epoch == v.journal.Epoch()
}

// noteIfDoubted raises the warning if a disk is in doubt while it is being added or copied again.
func (v *verifier) noteIfDoubted(id redoubt.DiskID) error {
	if !v.doubts(id) || !v.authority.identity().joins(id) && !v.copiesAgain() {
		return nil
	}
	return v.noteCopy(id, "the newest recovery point lacked all or part of that disk")
}

// noteCopy turns a doubt about a disk into the warning, because the disk is about to be copied as it is.
func (v *verifier) noteCopy(id redoubt.DiskID, why string) error {
	if !v.doubts(id) {
		return nil
	}
	err := v.noteDamage(fmt.Sprintf("the image of disk %s may have been changed outside Redoubt, and was copied as it is because %s", v.diskName(id), why))
	if err != nil {
		return err
	}
	return v.change(func(s *verifyState) { s.Doubted = without(s.Doubted, id) })
}

// beginResync ends the doubts, because the operator has vouched for the images. It owes a pass even
// without a schedule, because the secondary may remember a difference that this host has forgotten.
func (v *verifier) beginResync() error {
	return v.change(func(s *verifyState) { s.Doubted, s.OlderJournal, s.Owed = nil, olderJournal{}, true })
}

// checkBeforeStartingOver uses the evidence that the end of the protection, or a new history, discards:
// signs of an outside change that were not collected yet, and the checksums of dropped writes.
func (v *verifier) checkBeforeStartingOver(ctx context.Context) {
	err := v.inspect()
	if err == nil && v.doubt() != "" {
		err = v.checkDropped(ctx)
	}
	if err != nil { // an unreadable image must not keep the operator from going on
		v.log.Error("cannot check the images for outside changes", "err", err)
	}
}

// noteIfDiffering raises the warning if a new secondary site gets disks that differed from the old one.
func (v *verifier) noteIfDiffering(base redoubt.Position) error {
	if last := v.status().Last; last == nil || last.Differing == 0 {
		return nil
	}
	return v.raiseDamage(damage{"the disks differed from the secondary site before that site lost its recovery points", base})
}

// DiskInDoubt reports whether a disk's image was changed outside Redoubt or found to differ, and has
// not been found equal since.
func (g *Group) DiskInDoubt(name string) bool {
	err := g.verify.inspect()
	d, ok := g.authority.identity().disk(name)
	return ok && (err != nil || g.verify.doubts(d.ID))
}

func (v *verifier) doubts(id redoubt.DiskID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Contains(v.state.Doubted, id)
}

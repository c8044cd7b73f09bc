package source

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// A pass says nothing about a disk that the secondary lacks, as after a failover to a point from
// before the disk was added. So doubts are also kept for each disk, in verifyState.Doubted. If such
// a disk is copied before a pass has found it equal, the doubt becomes a warning of damage.

func (s *verifyState) doubtDisk(id redoubt.DiskID) { s.Doubted = append(without(s.Doubted, id), id) }

// comparedDisks returns the disks that a pass covers.
func (v *verifier) comparedDisks() []redoubt.Disk {
	disks := v.authority.identity().members()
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

// noteIfDoubted raises the warning if a disk that is being added is in doubt.
func (v *verifier) noteIfDoubted(id redoubt.DiskID) error {
	if !v.authority.identity().joins(id) {
		return nil
	}
	v.mu.Lock()
	doubted := slices.Contains(v.state.Doubted, id)
	v.mu.Unlock()
	if !doubted {
		return nil
	}
	err := v.noteDamage(fmt.Sprintf("the image of disk %s was changed outside Redoubt, and was copied as it is because the newest recovery point lacked that disk", v.diskName(id)))
	if err != nil {
		return err
	}
	return v.change(func(s *verifyState) { s.Doubted = without(s.Doubted, id) })
}

// beginResync ends the doubts, because the operator has vouched for the images. It owes a pass even
// without a schedule, because the secondary may remember a difference that this host has forgotten.
func (v *verifier) beginResync() error {
	return v.change(func(s *verifyState) { s.Doubted, s.Owed = nil, true })
}

package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/states"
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
	return fmt.Sprintf("%s the disks, and recovery points and branches after %s, may be wrong even if the sites are equal: %s", states.DamagePrefix, d.After, d.Cause)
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

// checkedDisks reads data for a copy of the disks, and raises the warning before it returns damage.
type checkedDisks struct{ *verifier }

// ReadCurrent implements ship.SenderOptions.Current.
func (c checkedDisks) ReadCurrent(id redoubt.DiskID, p []byte, off uint64) error {
	damaged, err := c.dropped.Read(c.disks, id, p, off)
	if err != nil {
		return err
	}
	for _, e := range damaged {
		if c.loggedDamage.Add(1) <= maxLoggedDamage {
			c.log.Error("an image has lost data that was not replicated yet", "disk", c.diskName(id), "offset", e.Off, "bytes", e.Len)
		}
	}
	if len(damaged) > 0 {
		return c.noteDamage(fmt.Sprintf("the image of disk %s no longer holds an unreplicated write at offset %d; the host's log lists the damaged ranges", c.diskName(id), damaged[0].Off))
	}
	if c.authority.identity().joins(id) && c.differs(id) { // a restored secondary site has lost the disk
		return c.noteDamage(fmt.Sprintf("disk %s was copied again after a verification had found that it differs between the sites", c.diskName(id)))
	}
	return nil
}

func (v *verifier) diskName(id redoubt.DiskID) string {
	for _, d := range v.authority.identity().Disks {
		if d.ID == id {
			return d.Name
		}
	}
	return id.String()
}

// differs reports whether the last pass found a difference on the disk.
func (v *verifier) differs(id redoubt.DiskID) bool {
	last := v.status().Last
	return last != nil && slices.ContainsFunc(last.Extents, func(x compare.DiskExtent) bool { return x.Disk == id })
}

// checkDropped checks all dropped writes. It is for a gap that ends without a catch-up.
func (v *verifier) checkDropped(ctx context.Context) error {
	var buf []byte
	for _, d := range v.authority.identity().Disks {
		for e, ok := v.dropped.NextWritten(d.ID, 0); ok && e.Off < d.Size; e, ok = v.dropped.NextWritten(d.ID, e.End()) {
			buf = slices.Grow(buf[:0], int(e.Len))[:min(e.Len, d.Size-e.Off)]
			if err := errors.Join(ctx.Err(), checkedDisks{v}.ReadCurrent(d.ID, buf, e.Off)); err != nil {
				return err
			}
		}
	}
	return v.checkUnchecked()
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

// checkUnchecked calls noteIfUnchecked with the latest doubt, before a gap ends.
func (v *verifier) checkUnchecked() error {
	if err := v.inspect(); err != nil {
		return err
	}
	return v.noteIfUnchecked(v.doubt())
}

// endCatchUp has the result of a catch-up compared, because metadata has decided what it copied.
func (v *verifier) endCatchUp() error {
	if err := v.checkUnchecked(); err != nil {
		return err
	}
	if _, gap := v.custody.Gap(); !gap || v.settings().VerifyEvery == 0 {
		return nil
	}
	return v.owe()
}

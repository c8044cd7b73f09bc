package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// maxLoggedDamage is how many damaged ranges are logged for one warning.
const maxLoggedDamage = 1000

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
	warning := r.trust().Damage
	if warning.State != trust.Damaged || r.warned.Load() == warning {
		return nil
	}
	if _, gap := r.custody.Gap(); !gap || r.host.DialCompare == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, warnTimeout)
	defer cancel()
	err := r.host.verifying.standing.do(ctx, func() error { return r.tellStanding(ctx) })
	// Other errors would stop replication for good.
	if ctx.Err() != nil || errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrDenied) {
		return fmt.Errorf("the secondary site must first be warned of damaged data: %w", errors.Join(err, redoubt.ErrUnavailable))
	}
	r.warned.Store(warning)
	return nil
}

// readChecked reads data for a copy of the disks. It marks the disk damaged before it returns data
// that fails its checksum, or that comes from a disk in doubt and has none.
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
		return v.reportDamage(v.lastIntact(), fmt.Sprintf("the image of disk %s no longer holds an unreplicated write at offset %d; the host's log lists the damaged ranges", v.diskName(id), damaged[0].Off), id)
	}
	return v.reportRead(id)
}

// reportRead reports that a disk was read for replication.
func (v *verifier) reportRead(id redoubt.DiskID) error {
	if !v.doubts(id) {
		return nil
	}
	if v.authority.identity().joins(id) || v.copiesAgain() {
		return v.reportFullRead(id, "the newest recovery point lacked all or part of that disk")
	}
	return v.reportCopyUnderWay(id)
}

// reportFullRead reports that a disk is copied as it is, although nobody has ordered that.
func (v *verifier) reportFullRead(id redoubt.DiskID, why string) error {
	cause := fmt.Sprintf("the image of disk %s may have been changed outside Redoubt, and was copied as it is because %s", v.diskName(id), why)
	return v.record(trust.Report{Event: trust.Copied, Copy: trust.Unchecked, After: v.lastIntact(), Damage: cause}, id)
}

func (v *verifier) reportCopyUnderWay(ids ...redoubt.DiskID) error {
	c, err := v.copyUnderWay()
	if err != nil {
		return err
	}
	return v.reportCopy(c, ids...)
}

// copiesAgain reports whether a copy that is read now must be one that the secondary has lost, as
// after its restore. The epoch's own copy has been verified, and no catch-up is pending.
func (v *verifier) copiesAgain() bool {
	_, gap := v.custody.Gap()
	last := v.status().Last
	return !gap && last != nil && last.At.Epoch == v.journal.Epoch()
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

// checkBeforeStartingOver uses the evidence that the end of the protection, or a new history, discards:
// signs of an outside change that were not collected yet, and the checksums of dropped writes.
func (v *verifier) checkBeforeStartingOver(ctx context.Context) {
	err := v.inspect()
	if err == nil && v.doubtsAny() {
		err = v.checkDropped(ctx)
	}
	if err != nil { // an unreadable image must not keep the operator from going on
		v.log.Error("cannot check the images for outside changes", "err", err)
	}
}

// inspectBeforeGapEnds collects the last signs of a change, while the gap still shows what it could have spoilt.
func (v *verifier) inspectBeforeGapEnds() error {
	if err := v.inspect(); err != nil {
		return err
	}
	return v.reportCopyUnderWay(v.allDisks()...)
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

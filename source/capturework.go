package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
)

// errWaiting is wrapped by the reasons for which no cut is taken, and that other parts report.
var errWaiting = fmt.Errorf("snapshots are postponed: %w", redoubt.ErrUnavailable)

// scanKind says how the rest of a disk, whose changes are not known, gets to the secondary site.
type scanKind int

const (
	noScan      scanKind = iota
	scanCompare          // the blocks whose checksums differ are sent
	scanClear            // the secondary site forgets what it has; then as scanCopy
	scanCopy             // all data is sent, because the secondary site has only zeros there
)

// diskWork is what the journal lacks of one disk.
type diskWork struct {
	diskcopy.Work
	scan scanKind // noScan once all of the disk is scanned

	// after is the journal's head when a comparison became necessary. The secondary site must have
	// the records up to there first, or they would overwrite blocks that were found equal.
	after redoubt.LSN
	// compared says that a comparison has read the disk since the last check for interference.
	compared bool
	// absent says that recovery points do not have the disk yet, and so need not wait for it.
	absent bool
	// outgrown says that the machine's disk is larger than Disk, which cannot grow until the secondary
	// site has confirmed its join. A recovery point with the disk would lack the writes to the new range.
	outgrown bool

	// What the last cut has done: where its scan began, and the ranges that it has journaled.
	scanFrom  uint64
	journaled []redoubt.Extent
}

// Remove notes that the journal has the blocks of e.
func (w *diskWork) Remove(e redoubt.Extent) {
	w.Work.Remove(e)
	w.journaled = append(w.journaled, e)
}

func (w *diskWork) done() bool { return w.scan == noScan && w.Pending() == 0 }

// idle reports whether no work is left.
func (c *capturer) idle() bool {
	for _, w := range c.work {
		if !w.done() || w.outgrown {
			return false
		}
	}
	return true
}

// prepare brings the work up to date with the group's epoch and disks, and returns why no cut is
// to be taken now, if there is a reason.
func (c *capturer) prepare() error {
	if err := c.authority.mayWrite(); err != nil {
		return &redoubt.Error{Op: "take a snapshot of group", Object: string(c.cfg.Name), Err: fmt.Errorf("%w: %w", errWaiting, err)}
	}
	if hold := c.authority.held(); !hold.none() {
		return fmt.Errorf("replication is paused or stopped: %w", errWaiting)
	}
	if what := c.copy.waitsFor(); what != "" {
		return fmt.Errorf("the first copy waits %s: %w", what, errWaiting)
	}
	if err := c.listDisks(); err != nil {
		return err
	}
	if c.journalRoom() == 0 {
		return fmt.Errorf("the journal is full, and the machine tracks its changes until the secondary site catches up: %w", errWaiting)
	}
	for _, w := range c.work {
		if w.scan != noScan && !w.absent && !c.mayScan(w) {
			return fmt.Errorf("the disks are copied or compared when the secondary site has caught up: %w", errWaiting)
		}
		if joinSent := !w.absent && w.done(); joinSent && w.outgrown && c.authority.identity().joins(w.Disk.ID) {
			return fmt.Errorf("disk %s has grown, and the secondary site has yet to confirm that it was added: %w", w.Disk.Name, errWaiting)
		}
	}
	return nil
}

// listDisks gives each disk of the group its diskWork.
func (c *capturer) listDisks() (err error) {
	id := c.authority.identity()
	if epoch := c.journal.Epoch(); c.epoch != epoch {
		return c.beginEpoch(epoch, id)
	}
	for number := range c.work {
		if !slices.Contains(diskIDs(id.Disks), number) {
			delete(c.work, number)
		}
	}
	for _, d := range id.Disks {
		if c.work[d.ID] == nil {
			if err := c.forgetSaved(); err != nil {
				return err
			}
			c.work[d.ID] = c.newWork(d, scanCompare)
		}
	}
	return nil
}

func (c *capturer) newWork(d redoubt.Disk, scan scanKind) *diskWork {
	return &diskWork{Work: diskcopy.Work{Disk: d}, scan: scan, after: c.journal.Head().LSN}
}

// journalRoom returns how many writes of the largest size a cut may append without waiting. A part
// of the journal is left to baselines and the machine's definition.
func (c *capturer) journalRoom() (writes int) {
	st := c.journal.Stats()
	if st.NoSpace == nil {
		writes = int(max(0, st.MaxBytes-st.MaxBytes/4-st.UsedBytes) / redoubt.MaxWriteData)
	}
	if st.Acked == st.Head { // the journal is about to be trimmed
		return max(writes, 1)
	}
	return writes
}

// mayScan reports whether the secondary site is close enough behind for a scan to continue.
func (c *capturer) mayScan(w *diskWork) bool {
	return c.contact.stream().Connected && c.shipped() >= max(w.after, c.scanned[0])
}

// noteChanges adds to the work what has changed in a cut. After an error it may be repeated with
// the next cut.
func (c *capturer) noteChanges(ctx context.Context, cut capture.Cut, names []string) error {
	for _, w := range c.work {
		if !c.owns(w.Disk.Name) {
			continue
		}
		view := cut.Disk(w.Disk.Name)
		if view == nil && !slices.Contains(names, w.Disk.Name) {
			return fmt.Errorf("disk %s is being removed: %w", w.Disk.Name, errWaiting)
		} else if view == nil {
			return errDetached(w.Disk.Name)
		}
		if err := c.followSize(ctx, w, view.Size()); err != nil {
			return err
		}
		known, err := view.Changed(w.Changed)
		if err == nil && (!known || c.since == "") {
			err = c.restartScan(ctx, w)
		}
		if err != nil {
			return err
		}
	}
	for _, w := range c.work {
		w.scanFrom, w.journaled = w.Next, nil
	}
	c.since = cut.ID()
	return nil
}

// distrustReads has the work of a cut done again, because its reads may be wrong. That is common: the
// machine stops or starts while a cut is open. since is the cut before it.
func (c *capturer) distrustReads(ctx context.Context, cut capture.Cut, since string) error {
	c.since = ""
	if _, live := cut.(capture.LiveCut); live { // its record of changes has failed too
		return c.forgetSaved()
	}
	for _, w := range c.work {
		if w.Next > w.scanFrom && w.absent {
			w.scan = scanClear
			w.Restart()
		} else if w.Next > w.scanFrom {
			w.scan, w.Next, w.after = scanCompare, w.scanFrom, c.journal.Head().LSN
		}
		for _, e := range w.journaled {
			w.Changed(e)
		}
	}
	// Reads return journaled blocks from memory until they are drained, and a comparison stores sums.
	err := errors.Join(c.disks.Drain(ctx), c.verify.discardSums())
	if err != nil || !c.idle() {
		err = errors.Join(err, c.forgetSaved())
	}
	if err == nil {
		c.since = since
	}
	return err
}

// restartScan starts the scan of a disk again, because its changes are not known.
func (c *capturer) restartScan(ctx context.Context, w *diskWork) error {
	if err := c.verify.reportFullRead(w.Disk.ID, "the VM's record of changed blocks was gone"); err != nil {
		return err
	}
	// Until they are drained, reads return the blocks of earlier cuts from memory.
	if err := errors.Join(c.forgetSaved(), c.disks.Drain(ctx), c.verify.discardSums()); err != nil {
		return err
	}
	switch {
	case w.absent:
		w.scan = scanClear
	case w.scan != scanClear:
		if w.scan == noScan {
			c.log.Info("the machine's record of changed blocks is gone, so the disk is compared with the secondary site", "disk", w.Disk.Name)
		}
		w.scan, w.after = scanCompare, c.journal.Head().LSN
	}
	w.Restart()
	return nil
}

// followSize grows a disk that has grown in the machine.
func (c *capturer) followSize(ctx context.Context, w *diskWork, size uint64) error {
	switch size -= size % redoubt.SectorSize; {
	case size < w.Disk.Size:
		c.since = "" // the bitmap forgets the range that was cut off
		return cmp.Or(c.forgetSaved(), errShrunk(w.Disk, size))
	case size == w.Disk.Size, w.absent, c.authority.identity().joins(w.Disk.ID):
		w.outgrown = size > w.Disk.Size
		return nil
	}
	if err := c.forgetSaved(); err != nil {
		return err
	}
	grown, err := c.growth.grow(ctx, w.Disk.Name, GrowOptions{Size: size, Zero: true})
	if err != nil {
		return err
	}
	if w.scan == noScan {
		w.scan = scanCopy // of the new range
	} else if w.scan == scanCompare {
		w.after = c.journal.Head().LSN
	}
	w.Disk, w.outgrown = grown.After, false
	return nil
}

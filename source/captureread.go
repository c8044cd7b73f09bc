package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// cutReaders read a cut at the same time, and take cutBatch runs before the journal's room is checked again.
	cutReaders = 8
	cutBatch   = 64
	// newDiskShare bounds what one cut copies of a new disk, because the other disks' next recovery
	// point is sent after it.
	newDiskShare = 64 << 20
	// roomWait is how long an open cut waits for the full journal to be trimmed.
	roomWait = 500 * time.Millisecond
)

// errYield ends the reading of a cut early.
var errYield = errors.New("the snapshot must end")

// errSiteBusy means that a comparison cannot begin yet, usually because too many others are running.
var errSiteBusy = errors.New("the secondary site is busy")

// reading is the work on one open cut.
type reading struct {
	*capturer
	cut    capture.Cut
	differ *compare.Differ // nil until a disk is compared
	steps  int             // taken so far
	bytes  uint64          // read for the journal so far
}

// readUntilYield journals what is pending and continues the scans, for as long as the cut may stay
// open and the journal has room. openTime is how long the cut took to open.
func (c *capturer) readUntilYield(ctx context.Context, cut capture.Cut, openTime time.Duration) error {
	_, stopped := cut.(capture.StoppedCut)
	c.urgent = stopped || c.tenantGone.Load()
	c.noteScan()
	began, scans := time.Now(), c.status().Scan.Total > 0
	r := &reading{capturer: c, cut: cut}
	defer func() {
		if r.differ != nil {
			r.differ.Client.Close()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.openTime = max(0, openTime); !scans {
			c.changesCost = readCost{r.bytes, time.Since(began), began}
		}
	}()
	err := r.workOn(ctx, false)
	if err == nil {
		err = r.workOn(ctx, true)
	}
	if errors.Is(err, errYield) {
		return nil
	}
	return err
}

// workOn works on the disks that recovery points have, or on those that are absent from them.
func (r *reading) workOn(ctx context.Context, absent bool) error {
	scanned := false
	defer func() {
		if scanned {
			r.scanned = [2]redoubt.LSN{r.scanned[1], r.journal.Head().LSN}
		}
	}()
	for _, d := range r.authority.identity().Disks {
		w := r.work[d.ID]
		if w == nil || w.absent != absent {
			continue
		}
		if err := r.journalPending(ctx, w); err != nil {
			return err
		}
		for copied := uint64(0); w.scan != noScan && r.mayScan(w); {
			if foundNew, hadShare := w.absent != absent, absent && copied >= newDiskShare; foundNew || hadShare {
				break
			}
			if err := r.proceed(ctx); err != nil {
				return err
			}
			scanned = true
			if err := r.scanOn(ctx, w); err != nil {
				return err
			}
			r.noteScan()
			copied += w.Pending()
			if err := r.journalPending(ctx, w); err != nil {
				return err
			}
		}
	}
	return nil
}

// proceed returns errYield if the cut is to end. Every cut takes at least one step, however slowly it opened.
// It waits a little for room in the journal, so that a cut can be larger than that.
func (r *reading) proceed(ctx context.Context) error {
	if r.steps++; r.steps > 1 && isClosed(r.cut.Yield()) {
		return errYield
	}
	for began := time.Now(); r.journalRoom() == 0; {
		if time.Since(began) > roomWait || isClosed(r.cut.Yield()) || uptime.Sleep(ctx, ackPoll) != nil {
			return errYield
		}
	}
	return ctx.Err()
}

// scanOn takes the next step of a disk's scan, and adds what it finds to what is pending.
func (r *reading) scanOn(ctx context.Context, w *diskWork) error {
	switch w.scan {
	case scanClear:
		if err := r.forgetSaved(); err != nil {
			return err
		}
		if err := r.disks.AppendControl([]redoubt.Write{ship.ClearRecord(w.Disk)}); err != nil {
			return err
		}
		w.scan = scanCopy
		fallthrough
	case scanCopy:
		w.ScanData(r.disks.NextData)
	case scanCompare:
		if err := r.compare(ctx, w); err != nil {
			return err
		}
	}
	if w.Unscanned() == 0 {
		w.scan = noScan
	}
	return nil
}

// compare compares a disk with the newest content at the secondary site, until the cut is to end.
func (r *reading) compare(ctx context.Context, w *diskWork) error {
	if r.differ == nil {
		differ, err := r.copy.dialDiffer(ctx)
		if err != nil {
			return err
		}
		if r.differ = differ; r.urgent {
			differ.Rate, differ.Pacer, differ.Urgent = 0, nil, true
		}
	}
	if err := r.differ.Open(); errors.Is(err, redoubt.ErrUnavailable) {
		return fmt.Errorf("%w: %w", errSiteBusy, err)
	} else if err != nil {
		return err
	}
	at, there := r.differ.Opened()
	if at.Epoch != r.epoch || at.LSN < w.after || r.differ.Smaller(w.Disk) {
		return fmt.Errorf("the secondary site is at position %s, and the comparison needs position %d:%d: %w", at, r.epoch, w.after, errWaiting)
	}
	if len(disksNotIn([]redoubt.Disk{w.Disk}, there)) > 0 {
		w.scan, w.Next, w.absent = scanClear, 0, true
		return nil
	}
	w.compared = true
	// A slow node must not keep the cut open, but each cut finishes one window.
	comparing, stop := context.WithCancel(ctx)
	defer stop()
	stopAtYield := sync.OnceFunc(func() {
		go func() {
			select {
			case <-r.cut.Yield():
				stop()
			case <-comparing.Done():
			}
		}()
	})
	err := w.Compare(comparing, r.differ, func() bool {
		stopAtYield()
		r.noteScan()
		// Journaling here keeps what the Differ has read ahead. After an error, the caller tries again and reports it.
		stuck := w.Pending() >= diskcopy.ScanStep && r.journalPending(ctx, w) != nil
		return stuck || isClosed(r.cut.Yield()) || !r.mayScan(w)
	})
	if errors.Is(err, context.Canceled) && comparing.Err() != nil {
		return ctx.Err()
	}
	return err
}

// journalPending journals the pending blocks of a disk.
func (r *reading) journalPending(ctx context.Context, w *diskWork) error {
	for w.Pending() > 0 {
		if err := r.proceed(ctx); err != nil {
			return err
		}
		runs := w.Runs(min(cutBatch, max(1, r.journalRoom())))
		read := r.journalImage
		if view := r.cut.Disk(w.Disk.Name); r.owns(w.Disk.Name) {
			if hole := holeAt(view, runs[0], w); !hole.Empty() {
				if err := r.journalZeros(w.Disk, hole); err != nil {
					return err
				}
				w.Remove(hole)
				continue
			}
			read = func(ctx context.Context, d redoubt.Disk, e redoubt.Extent) error {
				return r.journalView(ctx, view, d, e)
			}
		}
		var readers errgroup.Group
		readers.SetLimit(cutReaders)
		errs := make([]error, len(runs))
		for i, e := range runs {
			readers.Go(func() error {
				errs[i] = read(ctx, w.Disk, e)
				return errs[i]
			})
		}
		err := readers.Wait()
		for i, e := range runs {
			if errs[i] == nil {
				w.Remove(e)
				r.bytes += e.Len
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// holeAt returns the hole that begins with a long run of pending blocks, if there is one. A guest that
// trims its disk changes far more than could be read.
func holeAt(view capture.View, run redoubt.Extent, w *diskWork) redoubt.Extent {
	if run.Len < redoubt.MaxWriteData {
		return redoubt.Extent{}
	}
	end := w.Scanned().End()
	if data, more := view.NextData(run.Off); more && data.Off < end {
		end = max(run.Off, data.Off-data.Off%redoubt.MaxWriteData)
	}
	return redoubt.Extent{Off: run.Off, Len: end - run.Off}
}

func (r *reading) journalZeros(d redoubt.Disk, e redoubt.Extent) error {
	v, ok := r.disks.Volume(d.Name)
	if !ok {
		return errDetached(d.Name)
	}
	return v.Zero(e, true, false)
}

func (r *reading) journalView(ctx context.Context, view capture.View, d redoubt.Disk, e redoubt.Extent) error {
	p := make([]byte, e.Len)
	if err := view.ReadAt(p, e.Off); err != nil {
		return &redoubt.Error{Op: "read the snapshot of disk", Object: d.Name, Err: unavailable(err), Hint: redoubt.Hint(err)}
	}
	for _, part := range readableParts(view, e) {
		if err := r.journalData(ctx, d, part, p[part.Off-e.Off:][:part.Len]); err != nil {
			return err
		}
	}
	return nil
}

func (r *reading) journalData(ctx context.Context, d redoubt.Disk, e redoubt.Extent, p []byte) error {
	if p[0] == 0 && bytes.Equal(p[:len(p)-1], p[1:]) {
		return r.journalZeros(d, e)
	}
	return r.disks.WriteIf(ctx, d.ID, p, e.Off, func() error { return nil })
}

// journalImage journals a range of an image of this host, such as the machine's definition, by
// writing it again. Its owner may write to it meanwhile.
func (r *reading) journalImage(ctx context.Context, d redoubt.Disk, e redoubt.Extent) error {
	overtaken := errors.New("the disk was written meanwhile")
	for {
		p, head := make([]byte, e.Len), r.journal.Head()
		// Err waits until the record at the head is visible to reads.
		if err := errors.Join(r.disks.Err(), r.disks.ReadCurrent(d.ID, p, e.Off)); err != nil {
			return err
		}
		err := r.disks.WriteIf(ctx, d.ID, p, e.Off, func() error {
			if r.journal.Head() != head {
				return overtaken
			}
			return nil
		})
		if !errors.Is(err, overtaken) {
			return err
		}
	}
}

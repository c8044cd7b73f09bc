package diskcopy

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// compareDiscount is how many times less a compared byte counts towards the next saving of the progress
// than a sent one. At most 1 GiB is compared again after a crash.
const compareDiscount = 16

// CopyData sends all data of the disks that the copy has not passed yet.
func (q *Queue) CopyData(ctx context.Context, disks []redoubt.Disk, next NextData) error {
	return q.copy(ctx, disks, func(w *Work) error {
		w.ScanData(next)
		return q.sendScanned(ctx, w)
	})
}

// CopyDiffering sends the blocks that differ from the newest content at the other site, whether or not
// that is a recovery point. So blocks that arrived before an interruption are not sent again. It closes
// the differ's client. sync must make all writes durable that a read may have seen.
func (q *Queue) CopyDiffering(ctx context.Context, disks []redoubt.Disk, differ *compare.Differ, sync func() error) error {
	defer differ.Client.Close()
	if err := differ.Open(); err != nil {
		return err
	}
	return q.copy(ctx, disks, func(w *Work) error {
		if differ.Smaller(w.Disk) {
			return fmt.Errorf("the other site has not yet received the new size of disk %s: %w", w.Disk.Name, redoubt.ErrUnavailable)
		}
		var sendErr error
		err := w.Compare(ctx, differ, func() bool {
			q.unsaved += (w.Next - q.scanned.Passed(w.Disk)) / compareDiscount
			if sendErr = sync(); sendErr == nil {
				sendErr = q.sendScanned(ctx, w)
			}
			return sendErr != nil
		})
		return cmp.Or(sendErr, err)
	})
}

// copy calls scan until it has passed all disks, which are in the order of their numbers. After an
// error it can be called again, and repeats only what scan has not sent.
func (q *Queue) copy(ctx context.Context, disks []redoubt.Disk, scan func(*Work) error) error {
	for _, d := range disks {
		for q.scanned.Passed(d) < d.Size {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := scan(&Work{Disk: d, Next: q.scanned.Passed(d)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendScanned sends what the scan has found so far, and notes how far it has come.
func (q *Queue) sendScanned(ctx context.Context, w *Work) error {
	if err := q.Send(ctx, w.Disk.ID, w.Runs(math.MaxInt)...); err != nil {
		return err
	}
	w.pending.Clear()
	q.scanned = Progress{Disk: w.Disk.ID, Next: w.Next}
	q.unacked = append(q.unacked, record{disk: w.Disk.ID, extent: redoubt.Extent{Off: w.Next}}) // it counts once those before it do
	return q.report()
}

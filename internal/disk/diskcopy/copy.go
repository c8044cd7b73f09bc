package diskcopy

import (
	"context"
	"fmt"
	"math"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// windowCost is what a compared window counts towards the next saving of the progress. At most
// 1 GiB is compared again after a crash.
const windowCost = saveEvery / 16

// CopyData sends all data of the disks that the copy has not passed yet.
func (q *Queue) CopyData(ctx context.Context, disks []redoubt.Disk, next NextData) error {
	return q.copy(ctx, disks, func(w *Work) error {
		w.ScanData(next)
		return nil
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
		if err := w.Compare(ctx, differ, func() bool { return true }); err != nil {
			return err
		}
		q.unsaved += windowCost
		return sync()
	})
}

// copy alternates between a step of the scan and sending what that has found. The disks are in the
// order of their numbers. After an error it can be called again, and repeats only the last step.
func (q *Queue) copy(ctx context.Context, disks []redoubt.Disk, step func(*Work) error) error {
	for _, d := range disks {
		for q.scanned.Passed(d) < d.Size {
			if err := ctx.Err(); err != nil {
				return err
			}
			w := &Work{Disk: d, Next: q.scanned.Passed(d)}
			if err := step(w); err != nil {
				return err
			}
			if err := q.Send(ctx, d.ID, w.Runs(math.MaxInt)...); err != nil {
				return err
			}
			q.scanned = Progress{Disk: d.ID, Next: w.Next}
			q.unacked = append(q.unacked, record{disk: d.ID, extent: redoubt.Extent{Off: w.Next}}) // it counts once those before it do
			if err := q.report(); err != nil {
				return err
			}
		}
	}
	return nil
}

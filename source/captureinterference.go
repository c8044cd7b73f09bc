package source

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// watch checks the machine's images until ctx is done: during reverse replication, and between cuts,
// which may be paused or a day apart.
func (c *capturer) watch(ctx context.Context) {
	for uptime.Sleep(ctx, inspectEvery) == nil {
		if c.needsReopening() {
			if err := c.reopenStorage(); err != nil {
				c.complain("cannot open the VM's disks for reverse replication", "err", err, "hint", redoubt.Hint(err))
			}
		}
		if release, err := c.take(ctx); err == nil {
			if time.Since(c.watchedAt) >= inspectEvery/2 {
				c.checkInterference(ctx)
			}
			release()
		}
	}
}

// checkInterference acts on what other programs have done to the images of the running machine.
// No comparison can prove such a write harmless, because the images hold the only copy of what the
// guest has written since the last cut. For the same reason cuts go on. The caller holds turn.
func (c *capturer) checkInterference(ctx context.Context) {
	machine, _ := c.hypervisor() // without one, the cuts report the error
	watcher, ok := machine.(capture.Watcher)
	if !ok || c.authority.Role().Mode != ModeWriter {
		return
	}
	head := c.journal.Head()
	if c.unaffected.Epoch != head.Epoch {
		c.unaffected = head
	}
	found, err := watcher.Interference(ctx, c.names())
	switch c.watchedAt = time.Now(); {
	case found.Certain != "":
		err = errors.Join(err, c.verify.reportDamage(c.unaffected, found.Certain, c.verify.allDisks()...))
	case found.Possible:
		err = errors.Join(err, c.verifySoon(found.Doubted))
	case err == nil:
		c.unaffected = head
	}
	for _, w := range c.work {
		w.compared = w.compared && err != nil
	}
	passing := ctx.Err() != nil || errors.Is(err, capture.ErrBusy) || errors.Is(err, redoubt.ErrUnavailable)
	if err != nil && !passing {
		c.complain("cannot keep track of changes that other programs make to the VM's images", "err", err)
	}
}

// verifySoon has all disks verified. If a doubted one is read in full first, that hides any damage
// from the verification, and so marks it damaged.
func (c *capturer) verifySoon(doubted []string) error {
	const cause = "another program may have written to an image of the running VM"
	c.log.Info(cause + "; the disks will be verified")
	ids := c.authority.identity().idsOf(doubted)
	err := c.verify.record(trust.Report{Event: trust.PossibleChange, Cause: cause}, ids...)
	for _, id := range ids {
		if w := c.work[id]; w != nil && (w.compared || w.scan == scanCompare) {
			err = errors.Join(err, c.verify.reportFullRead(id, "the disk was being read in full"))
		}
	}
	return err
}

// editsBookmark names the first point with changes that were made to the images while the machine was off.
// They are often intended, as with a revert to a snapshot, so they do not count as damage.
const editsBookmark = "changed-while-off"

// noteEdits remembers that the cut that is about to be read has such changes. The caller holds turn.
func (c *capturer) noteEdits(cut capture.Cut) {
	if e, ok := cut.(capture.EditedCut); ok && c.editedAt == nil && e.Edited() {
		c.editedAt = new(c.journal.Head())
	}
}

// markEdits bookmarks the point that was just appended, if edits have changed its content. The caller holds turn.
func (c *capturer) markEdits(ctx context.Context) {
	before, head := c.editedAt, c.journal.Head()
	c.editedAt = nil
	if before == nil || before.Epoch != head.Epoch || head.LSN <= before.LSN+1 { // The baseline is one record.
		return
	}
	c.log.Warn("another program has changed the VM's images while it was off", "bookmark", editsBookmark)
	if _, err := c.disks.AppendMark(ctx, redoubt.Bookmark{Name: editsBookmark}, nil); err != nil {
		c.complain("cannot bookmark the changes to the VM's images", "err", err)
	}
}

package export

// While the newest recovery point needs lost data, production stores again what its overlays have of
// it; see compare/heal.go. A former production's folder stays until the history can replace it.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// keepHealed runs until production ends.
func (p *production) keepHealed() {
	var notBefore time.Time
	tries, obstacle := 0, ""
	for range uptime.Aligned(p.ctx, tidyEvery) {
		var err error
		switch began := time.Now(); {
		case !p.node.o.Store.NeedsHealing(p.Group):
			notBefore, tries, obstacle = began, 0, ""
		case !began.Before(notBefore):
			var sweep compare.Healing
			if sweep, err = p.heal(); err == nil {
				obstacle = healObstacle(sweep)
			}
			if sweep.Sent > 0 {
				p.log.Warn("stored lost data again from the production disks", "bytes", sweep.Sent, "without_checksum", sweep.Unchecked)
				tries, began = 0, time.Now()
				if r := p.reverse.Load(); r != nil {
					r.prover.wake.Ring()
				}
			}
			tries++
			notBefore = time.Now().Add(compare.HealRest(tries, time.Since(began)))
		}
		if _, s, _, over := p.node.serving(p.Group, p.Epoch); over == nil && s.CannotHeal != obstacle {
			err = errors.Join(err, p.node.amendServing(p.ctx, p.Group, p.Epoch, func(s *Serving) { s.CannotHeal = obstacle }))
		}
		if err != nil && p.ctx.Err() == nil {
			p.node.complaints.Warn(p.log, p.node.o.Now(), "heal "+string(p.Group), "cannot store lost data again from the production disks; retrying", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// heal makes one sweep over the disks.
func (p *production) heal() (sweep compare.Healing, err error) {
	for !sweep.Done && err == nil {
		sent := sweep.Sent
		err = p.healStep(&sweep)
		for head := p.Head().LSN; err == nil && sweep.Sent > sent && p.store.Acked() < head; {
			err = uptime.Sleep(p.ctx, poll)
		}
	}
	if sweep.Wrong.Bytes > 0 {
		p.suspect.Store(true)
	}
	return sweep, err
}

func (p *production) healStep(sweep *compare.Healing) error {
	writes := p.digests.Watch(p.journal)
	defer writes.Close()
	c := compare.NewDirectClient(p.ctx, p.node.o.Store.Comparisons(), p.source())
	defer c.Close()
	_, err := sweep.Step(p.ctx, c, compare.HealOptions{Group: p.Group, UUID: p.UUID, Disks: p.disks, Writes: writes,
		JournalBytes: p.journal.Stats().MaxBytes, Missing: p.notLocal, Sender: p.disks,
		Trusted: func(redoubt.DiskID) bool { return p.damaged.Load() == nil && !p.suspect.Load() }})
	return err
}

// notLocal returns the blocks of a range that need the base.
func (p *production) notLocal(d redoubt.DiskID, e redoubt.Extent) (list []redoubt.Extent) {
	o, all := p.overlay(d), blocksOf(e.Off, e.Len)
	if o == nil {
		return []redoubt.Extent{e}
	}
	for r, ok := o.find(inBase, all); ok; r, ok = o.find(inBase, blockRun{r.end, all.end}) {
		list = append(list, redoubt.Extent{Off: r.first * overlayBlock, Len: (r.end - r.first) * overlayBlock})
	}
	o.mu.RLock()
	defer o.mu.RUnlock()
	for _, b := range o.blocks.partialIn(all) {
		list = append(list, redoubt.Extent{Off: b * overlayBlock, Len: overlayBlock})
	}
	return extents.Union(list)
}

// healObstacle says why a sweep has left lost data, or returns "".
func healObstacle(sweep compare.Healing) string {
	switch {
	case sweep.Wrong.Bytes > 0:
		return "the serving node's copy is damaged too, because it does not match the stored checksums: " + sweep.Wrong.String()
	case sweep.Missing.Bytes > 0:
		return "the serving node has no copy of " + sweep.Missing.String()
	case sweep.Doubted.Bytes > 0:
		return "the serving node's files may be damaged, and there is no checksum for " + sweep.Doubted.String()
	}
	return ""
}

// checkReplaceable refuses a move if the history cannot supply all of the disks. The new node reads
// them from there, and the old node may have the only good copy.
func (mv *moves) checkReplaceable(ctx context.Context, g catalog.Group) error {
	err := mv.o.Store.ReadWithoutSpare(ctx, &g)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return withAdvice(opMove, g.ID, fmt.Errorf("the newest recovery point %w: %w", ErrUnreadable, err),
		fmt.Sprintf("the disks stay on node %s, which may have the only good copy. Start or remove any node that is down, and try again when redoubt status no longer reports lost data", exporter(g)))
}

// dropWhenReplaceable deletes the folder of a former production whose writes are all stored. If it may
// have the only good copy of some data, that happens in the background, once the history is readable.
func (uw *unstoredWrites) dropWhenReplaceable(dir string, s Spec) error {
	if _, needed := uw.mayNeedCopy(&s); !needed {
		return uw.drop(dir, s)
	}
	uw.wg.Go(func() {
		for tries := 1; ; tries++ {
			began := time.Now()
			err := uw.checkHistory(&s)
			if err == nil {
				break
			}
			if tries == 1 && uw.ctx.Err() == nil {
				uw.o.Logger.Warn("keeping the files of former production disks until the newest recovery point can be read", "group", string(s.Group), "dir", dir, "err", err)
			}
			if uw.waitWhileNeeded(&s, compare.HealRest(tries, time.Since(began))) != nil {
				return // The next start tries again.
			}
		}
		if err := uw.drop(dir, s); err != nil {
			uw.o.Logger.Error("cannot delete an export that is no longer in use", "dir", dir, "err", err)
		}
	})
	return nil
}

// waitWhileNeeded pauses, but no longer than the production s may be needed. Once the group's points are
// deleted, its folder must go too, before a new group of the same name can get the same folder.
func (uw *unstoredWrites) waitWhileNeeded(s *Spec, pause time.Duration) error {
	for ; pause > 0; pause -= tidyEvery {
		if err := uptime.Sleep(uw.ctx, tidyEvery); err != nil {
			return err
		}
		if _, needed := uw.mayNeedCopy(s); !needed {
			break
		}
	}
	return nil
}

// mayNeedCopy reports whether the group's disks continue the production s, and the history may lack some of
// their data. Unless data is known to be lost, a host that has taken the disks back is copy enough.
func (uw *unstoredWrites) mayNeedCopy(s *Spec) (catalog.Group, bool) {
	c := uw.o.Node.Catalog()
	g, _ := c.Group(s.Group)
	next, ended := g.Lineage.Find(s.Epoch + 1)
	if continued := g.UUID == s.UUID && ended && next.Parent == s.Epoch; !continued || c.Standing(g.ID).Erased > s.Epoch {
		return g, false
	}
	return g, c.Redundancy(g.ID).Lost > 0 || atSecondary(g) && !uw.o.Store.HasSpareShards(&g)
}

// checkHistory returns why the history cannot replace the production s.
func (uw *unstoredWrites) checkHistory(s *Spec) error {
	g, needed := uw.mayNeedCopy(s)
	if !needed {
		return nil
	}
	past, _ := uw.o.Node.Catalog().Timeline(g.ID)
	if err := uw.o.Store.LostData(uw.ctx, g.ID, past.Visible(g.Committed)); err != nil || !atSecondary(g) {
		return err
	}
	return uw.o.Store.ReadWithoutSpare(uw.ctx, &g)
}

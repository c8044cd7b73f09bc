package export

// While the newest recovery point needs lost data, production stores again what its overlays have of
// it; see compare/heal.go. What they lack may be in the copy on a former node (kept.go).

import (
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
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
		JournalBytes: p.journal.Stats().MaxBytes, Missing: p.withoutCopy, Sender: p.disks,
		Trusted: func(redoubt.DiskID) bool { return !p.isSuspect() }})
	return err
}

// keptPerRange is the most bytes of a lost range that one sweep looks for in kept copies.
const keptPerRange = 32 << 20

// withoutCopy returns the parts of a range that neither this node nor a kept copy has.
func (p *production) withoutCopy(d redoubt.DiskID, e redoubt.Extent) (list []redoubt.Extent) {
	base, left := keptBase{diskOf(p.view.Load(), d), p.kept, &p.Spec}, uint64(keptPerRange)
	for _, gap := range p.notLocal(d, e) {
		n := min(gap.Len, left)
		rest := base.fetch(p.ctx, make([]byte, n), gap.Off).rest
		if list, left = append(list, rest...), left-n; n < gap.Len {
			list = append(list, redoubt.Extent{Off: gap.Off + n, Len: gap.Len - n})
		}
	}
	return list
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

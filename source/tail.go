package source

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/journal"
)

// keepTail saves what this side has above the fork as a branch, and returns its folder, which
// is empty if the operator wants none. The caller holds step.
func (r *reverse) keepTail(role Role) (string, error) {
	dir, err := r.keepTailAs(branchid.Ordinary, role)
	switch {
	case errors.Is(err, errDoubtfulBlocks):
		return r.keepTailAs(branchid.Differing, role)
	case errors.Is(err, errRecordsLackData):
		return r.keepTailAs(branchid.Partial, role)
	}
	return dir, err
}

func (r *reverse) keepTailAs(kind branchid.Kind, role Role) (string, error) {
	g := r.group
	var id string
	var err error
	save := func() error { // an error would end the stream and have its data sent twice
		return g.despiteTrims(func() error { return r.saveTail(g.running, id, role) })
	}
	if g.journalIncomplete(role) { // the branch has all that differs from the failover's point
		if !r.holdsData() { // a new disk
			return "", nil
		}
		at := r.failoverPoint()
		id = g.branches.newID(at, kind)
		save = func() error { return r.saveDiffering(g.running, id, at) }
	} else if id, err = g.branches.tailID(redoubt.Position{Epoch: role.Epoch, LSN: r.start.fork}, kind); err != nil {
		return "", err
	}
	dir := g.branches.dir(id)
	if g.branches.exists(id) { // of an earlier attempt
		return dir, nil
	}
	if g.branches.waived() {
		return "", nil
	}
	if !role.Replaced { // a new image is known to lack the writes
		err = g.verify.checkDropped(g.running)
	}
	if err == nil {
		err = save()
	}
	if errors.Is(err, errNothingDiffers) {
		return "", nil
	} else if err != nil {
		return "", g.branches.notSaved(dir, err)
	}
	return dir, nil
}

var (
	errDoubtfulBlocks  = errors.New("the images may have been changed outside Redoubt")
	errRecordsLackData = errors.New("the journal lacks data that was only in the images")
)

// mayUseRecordsAlone is for a branch that cannot be completed from the images. If a record after l
// may stand for data in them, the branch's ID must say that it is partial.
func (r *reverse) mayUseRecordsAlone(id string, l redoubt.LSN) error {
	lacks, err := r.hasRecordAfter(l, redoubt.KindCopy, redoubt.KindResize)
	if lacks && branchid.Parse(id).Kind != branchid.Partial {
		return errRecordsLackData
	}
	return err
}

// mayReadImages must be called before blocks without checksums are read for a branch. Images that are
// in doubt may only go into a branch whose ID says so, because opening that gives a warning.
func (r *reverse) mayReadImages(id string) error {
	if branchid.Parse(id).Kind != branchid.Differing && r.group.disksInDoubt() {
		return errDoubtfulBlocks
	}
	return nil
}

func (br *branches) notSaved(dir string, err error) error {
	return &redoubt.Error{Op: "save the lost writes as branch", Object: dir, Err: err,
		Hint: "nothing was overwritten, and saving is retried automatically. To continue without these writes, " + br.howToWaive()}
}

// journalIncomplete reports whether the disks may hold writes that neither the journal nor the
// secondary has: the journal is not the history's, or it was begun again for a copy that never finished.
func (c *core) journalIncomplete(role Role) bool {
	if role.Unrelated || role.Mode != ModeFenced {
		return role.Unrelated
	}
	if !c.journalsEveryWrite { // the machine wrote after its last cut, unless a planned failover had stopped it there
		stop, _, err := loadState[stopped](c, stopKey)
		fork, _ := role.FencedBy.PartsFrom(role.Epoch)
		wasStopped := stop.Held && stop.Epoch == role.Epoch
		return err != nil || !wasStopped || fork < stop.Head
	}
	st, _, err := loadCopyState(c.journal, copyKey)
	overOlderHistory := st.Resync != nil || st.Zeros
	return err != nil || !st.Done && overOlderHistory
}

// holdsData reports whether any disk may hold anything but zeros. Without the journal that wrote
// them, its blocks may be the only copy of acknowledged writes.
func (r *reverse) holdsData() bool {
	return slices.ContainsFunc(r.overwritten(), r.group.holdsData)
}

func (g *Group) holdsData(d redoubt.Disk) bool {
	_, data := g.disks.NextData(d.ID, 0)
	return data
}

// saveTail lays the branch on a point of the secondary. The journal's records do if they reach
// back to one and hold all the data; otherwise the branch has the blocks that changed since.
func (r *reverse) saveTail(ctx context.Context, id string, role Role) error {
	g := r.group
	fork := g.branches.lastCommon(ctx, role, r.start.fork)
	if fork < r.start.fork { // the receipt counts from the later position
		if err := g.receipts.distrust(); err != nil {
			return err
		}
	}
	trimmed := max(fork, g.journal.Tail()-1)
	base := max(fork, min(trimmed, g.shipped()))
	saveRecords := func(after redoubt.LSN) error {
		if err := g.branches.noteBase(ctx, id, role.position(after)); err != nil {
			return err
		}
		_, err := g.branches.save(id, after)
		return err
	}
	findPoint := func(l redoubt.LSN) error {
		if g.host.DialCompare == nil {
			return nil
		}
		return r.withPoint(ctx, role.position(l), func(differ *compare.Differ) error {
			if _, there := differ.Opened(); len(disksNotIn(r.shared(), there)) > 0 {
				return redoubt.ErrNotFound // a branch on this point would hide the writes to that disk
			}
			return nil
		})
	}
	copies, err := r.hasRecordAfter(trimmed, redoubt.KindCopy) // such a record has no data
	if err != nil {
		return err
	}
	if role.Replaced { // another image has none of the writes, and only the secondary has what was copied
		after := trimmed
		if shipped := g.lastConfirmed(); copies && shipped > trimmed {
			if err := findPoint(shipped); err == nil {
				after = shipped
			} else if !errors.Is(err, redoubt.ErrNotFound) {
				return err
			}
		}
		if err := r.mayUseRecordsAlone(id, after); err != nil {
			return err
		}
		return saveRecords(after)
	}
	// Owed lists copies only while a gap is open, and nothing of another history.
	if _, gap := g.journal.Gap(); copies && !gap || g.branches.mayHaveParted(ctx, role.position(base)) {
		return r.saveByComparing(ctx, id, role.position(base), role.position(fork))
	}
	// What was shipped is no point if it lies within a catch-up or a resynchronisation, or has been
	// pruned. What a replica was sent may never have been stored. A restored site has forgotten epochs.
	if role.position(base) != r.failoverPoint() || copies {
		err := findPoint(base)
		if errors.Is(err, redoubt.ErrNotFound) {
			return r.saveByComparing(ctx, id, role.position(fork))
		}
		if err != nil {
			return err
		}
	}
	// No record has the data that was in the image before a disk grew, and none may reach its new end.
	grown := slices.ContainsFunc(r.shared(), func(d redoubt.Disk) bool { return !slices.Contains(g.authority.identity().Disks, d) })
	if base == trimmed && !copies && !grown {
		return saveRecords(trimmed)
	}
	return r.saveChanged(ctx, id, role.position(base), grown)
}

// saveChanged makes a branch of the blocks that the journal lists as changed since base.
func (r *reverse) saveChanged(ctx context.Context, id string, base redoubt.Position, grown bool) error {
	g := r.group
	gap, open := g.journal.Gap()
	checked := open && base.LSN >= gap.From // by checkDropped
	if !checked || grown || g.verify.trust().Worst().Damaged {
		if err := r.mayReadImages(id); err != nil {
			return err
		}
	}
	changed, err := g.journal.Owed(base.LSN)
	if err != nil {
		return err
	}
	// Suspect sectors next to the writes stay out of this branch; keepForeignWrites saves them.
	if checked && g.disksInDoubt() {
		for d, extents := range changed {
			changed[d] = g.dropped.Narrow(d, extents)
		}
	}
	return r.saveBlocks(ctx, id, base, changed)
}

// hasRecordAfter reports whether a record after l has one of the kinds, and a disk that both sides have.
func (r *reverse) hasRecordAfter(l redoubt.LSN, kinds ...redoubt.Kind) (found bool, err error) {
	shared := diskIDs(r.shared())
	err = r.group.journal.Places(l, func(w *redoubt.Write, _ journal.Place) bool {
		found = slices.Contains(kinds, w.Kind) && slices.Contains(shared, w.Disk)
		return !found
	})
	return found, err
}

// grownWithData reports whether a disk may hold data beyond the size that it has in the stream.
func (r *reverse) grownWithData() bool {
	return slices.ContainsFunc(r.shared(), func(d redoubt.Disk) bool {
		_, data := r.group.disks.NextData(d.ID, d.Size)
		return data
	})
}

// saveByComparing saves what differs from the first of the positions that is a usable point, or else
// from the failover's point.
func (r *reverse) saveByComparing(ctx context.Context, id string, positions ...redoubt.Position) error {
	for _, at := range positions {
		if err := r.saveDiffering(ctx, id, at); !errors.Is(err, redoubt.ErrNotFound) {
			return err
		}
	}
	return r.saveDiffering(ctx, id, r.failoverPoint())
}

// failoverPoint returns the point that the group failed over to.
func (r *reverse) failoverPoint() redoubt.Position {
	f, _ := r.lineage.Find(cmp.Or(r.first, r.epoch))
	return redoubt.Position{Epoch: f.Parent, LSN: f.At}
}

// position returns the position of l in the history that leads to r's epoch.
func (r Role) position(l redoubt.LSN) redoubt.Position {
	e := r.Epoch
	for f, ok := r.Lineage.Find(e); ok && f.Parent != 0 && l < f.At; f, ok = r.Lineage.Find(e) {
		e = f.Parent
	}
	return redoubt.Position{Epoch: e, LSN: l}
}

// shared returns the disks as far as both sides have them, except those that the journal does not describe.
func (r *reverse) shared() []redoubt.Disk {
	foreign := r.group.authority.identity().foreign()
	return disksNotIn(r.overwritten(), foreign)
}

// disksAt returns the disks of a branch on a point. Only the failover's point is sure to have them all.
// Another point may also have disks that the stream lacks. The branch shows those, and so needs their writes.
func (r *reverse) disksAt(ctx context.Context, at redoubt.Position) ([]redoubt.Disk, error) {
	if at == r.failoverPoint() {
		return r.overwritten(), nil
	}
	disks, others := r.shared(), disksNotIn(r.group.authority.identity().Disks, r.disks)
	if len(others) == 0 || r.group.host.DialCompare == nil {
		return disks, nil
	}
	err := r.withPoint(ctx, at, func(differ *compare.Differ) error {
		_, there := differ.Opened()
		disks = append(disks, commonParts(others, there)...)
		return nil
	})
	return disks, err
}

// overwritten returns the disks as far as the stream writes to them.
func (r *reverse) overwritten() []redoubt.Disk {
	return commonParts(r.group.authority.identity().Disks, r.disks)
}

// commonParts returns the disks that are in both lists, each with the smaller of its sizes.
func commonParts(own, other []redoubt.Disk) (out []redoubt.Disk) {
	for _, d := range own {
		if i := slices.IndexFunc(other, func(k redoubt.Disk) bool { return k.ID == d.ID }); i >= 0 {
			d.Size = min(d.Size, other[i].Size)
			out = append(out, d)
		}
	}
	return out
}

// withPoint calls fn while a recovery point is open at the secondary.
// redoubt.ErrNotFound: at is none.
func (r *reverse) withPoint(ctx context.Context, at redoubt.Position, fn func(*compare.Differ) error) error {
	g := r.group
	client, err := g.contact.dialCompare(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	// No stored sums: a block that the point cannot supply must not be left out of the branch.
	d := &compare.Differ{Client: client, Group: g.cfg.Name, UUID: g.authority.uuid(), Disks: g.disks}
	d.Rate, d.Pacer = g.compareLimits()
	if err := d.OpenAt(at); err != nil {
		return err
	}
	return fn(d)
}

var errNothingDiffers = errors.New("the disks are identical to the recovery point")

// saveDiffering makes a branch of the blocks whose hashes differ from a point's.
func (r *reverse) saveDiffering(ctx context.Context, id string, at redoubt.Position) error {
	if err := r.mayReadImages(id); err != nil {
		return err
	}
	changed, err := r.differing(ctx, at)
	if err != nil {
		return err
	}
	if len(changed) == 0 && !r.grownWithData() && r.group.journalIncomplete(r.group.authority.Role()) {
		return errNothingDiffers
	}
	return r.saveBlocks(ctx, id, at, changed)
}

// differing returns the blocks whose hashes differ from a point's. The error is redoubt.ErrNotFound
// if at is no point, or lacks a part of the stream's disks.
func (r *reverse) differing(ctx context.Context, at redoubt.Position) (map[redoubt.DiskID][]redoubt.Extent, error) {
	r.group.log.Warn("comparing the disks with the failover's recovery point, to save the lost writes as a branch", "point", at.String())
	shared, err := r.disksAt(ctx, at)
	if err != nil {
		return nil, err
	}
	changed := map[redoubt.DiskID][]redoubt.Extent{}
	err = r.withPoint(ctx, at, func(differ *compare.Differ) error {
		_, there := differ.Opened()
		if at != r.failoverPoint() && (len(disksNotIn(shared, there)) > 0 || slices.ContainsFunc(shared, differ.Smaller)) {
			return redoubt.ErrNotFound
		}
		r.group.disks.DropSharedCache()
		for _, d := range shared {
			added := redoubt.Extent{Off: d.Size} // since the point, by production
			if i := diskIndex(there, d.ID); i >= 0 && there[i].Size < d.Size {
				added, d.Size = redoubt.Extent{Off: there[i].Size, Len: d.Size - there[i].Size}, there[i].Size
			}
			err := differ.Each(ctx, d, 0, func(found []redoubt.Extent, _ uint64) error {
				if len(found) > 0 {
					changed[d.ID] = append(changed[d.ID], found...)
				}
				return nil
			})
			if err != nil {
				return err
			}
			if !r.allZeros(map[redoubt.DiskID][]redoubt.Extent{d.ID: {added}}) {
				changed[d.ID] = append(changed[d.ID], added)
			}
		}
		return nil
	})
	return changed, err
}

// saveBlocks makes a branch of the changed blocks, and of all that a disk has beyond the size
// that it has in the stream, because Begin erases that.
func (r *reverse) saveBlocks(ctx context.Context, id string, at redoubt.Position, changed map[redoubt.DiskID][]redoubt.Extent) error {
	disks, err := r.disksAt(ctx, at)
	if err != nil {
		return err
	}
	own := r.group.authority.identity().Disks
	all := map[redoubt.DiskID][]redoubt.Extent{}
	for i, d := range disks {
		for _, e := range changed[d.ID] {
			all[d.ID] = append(all[d.ID], e.Intersect(redoubt.Extent{Len: d.Size}))
		}
		disks[i] = own[slices.IndexFunc(own, func(k redoubt.Disk) bool { return k.ID == d.ID })]
		all[d.ID] = append(all[d.ID], redoubt.Extent{Off: d.Size, Len: disks[i].Size - d.Size})
	}
	return r.group.branches.saveBlocks(ctx, id, at, disks, all)
}

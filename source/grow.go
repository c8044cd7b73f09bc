package source

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// sizesKey holds the sizes that the journal's records have told. A disk that is
// larger in the identity was growing when the host went down.
const sizesKey = "sizes"

// growth makes disks larger while they are used.
//
// The new range keeps what the image holds there. Usually that is nothing, and a resize
// record is all that the secondary needs. Otherwise the resize record is given up, as if the
// journal had overflowed, and the data is marked dirty. The catch-up then copies it, resumes
// after a crash, and ends with a baseline, so no recovery point has the new size without
// the data. The sender is stopped meanwhile, or it could ship the resize record first.
//
// The order of steps is: the identity, so that the image is opened with the new size; the
// resize record; the dirty map; sizesKey; and only then may clients use the range. If
// sizesKey is behind the identity, the steps are repeated.
type growth struct {
	*core
	authority *authority
	verify    *verifier
	declared  sync.Map   // DiskID to declaration: the sizes that the stream has told
	sizing    sync.Mutex // held while a size is changed or declared: none follows a larger one
	// senderTurn is full while the sender runs or is kept from running. It is taken before step.
	senderTurn chan struct{}
}

// GrowOptions says how a disk grows.
type GrowOptions struct {
	Size uint64 // in bytes; 0 means what the image or device has by now
	Zero bool   // discard what the image holds in the new range
}

// Grown is the result of Group.Grow.
type Grown struct {
	Before, After redoubt.Disk
	// CopyBytes is how much of the new range is copied to the secondary. The group has no
	// new recovery points until that is done.
	CopyBytes uint64
}

// Grow makes a disk larger. What the image holds in the new range is kept and replicated, unless
// o.Zero is set. Earlier points keep the old size. Clients see the new size when they connect again.
func (g *Group) Grow(ctx context.Context, name string, o GrowOptions) (out Grown, err error) {
	if err := g.supports(opGrow, name); err != nil {
		return out, err
	}
	// Noticed after the gap has opened, the operator's enlargement of the image could count as damage.
	if err := g.verify.inspect(); err != nil {
		return out, err
	}
	for stopped := false; !stopped; {
		if end := g.roster.endStream.Load(); end != nil {
			(*end)()
		}
		select {
		case g.growth.senderTurn <- struct{}{}:
			stopped = true
		case <-time.After(ackPoll): // the next sender came first
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
	defer func() { <-g.growth.senderTurn }()
	return g.growth.grow(ctx, name, o)
}

// runSender runs s unless a disk is being grown, in which case it waits for that first.
func (gr *growth) runSender(ctx context.Context, s *ship.Sender) error {
	select {
	case gr.senderTurn <- struct{}{}:
		defer func() { <-gr.senderTurn }()
		return s.Run(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (gr *growth) grow(ctx context.Context, name string, o GrowOptions) (out Grown, err error) {
	gr.authority.step.Lock()
	defer gr.authority.step.Unlock()
	fail := func(err error, hint string) (Grown, error) {
		return out, &redoubt.Error{Op: opGrow, Object: name, Err: err, Hint: hint}
	}
	d, ok := gr.authority.identity().disk(name)
	if !ok {
		return fail(redoubt.ErrNotFound, "run `redoubt disk list` to see the disks")
	}
	out.Before, out.After = d, d
	if err := gr.authority.onlyWriter(opGrow, name, "once the group's failover is committed, run the command on a node of the secondary site"); err != nil {
		return out, err
	}
	if _, stopped := gr.authority.stopped(); stopped {
		return fail(obstacle("a failover of the group is in progress"), "wait for the failover to finish, or cancel it")
	}
	if gr.authority.identity().joins(d.ID) {
		return fail(fmt.Errorf("the disk is still being added to the group: %w", redoubt.ErrState), "wait until `redoubt status` shows that the disk has been copied")
	}
	room, err := gr.disks.Room(d.ID)
	if err != nil {
		return out, err
	}
	sector, size := uint64(max(redoubt.SectorSize, d.Sector)), o.Size
	if size == 0 {
		size = room - room%sector
	}
	if v, ok := gr.disks.Volume(name); ok {
		out.Before.Size = v.Disk().Size // less than d.Size if an earlier attempt failed halfway
	}
	switch {
	case size < d.Size:
		return fail(fmt.Errorf("the disk has %d bytes, and would shrink to %d bytes: %w", d.Size, size, redoubt.ErrInvalid), "a protected disk cannot shrink; add a smaller disk to the group instead")
	case size == out.Before.Size:
		return out, nil
	case size > room:
		return fail(fmt.Errorf("the disk's image has only %d bytes: %w", room, redoubt.ErrInvalid), "enlarge the image or device first, for example with truncate or lvextend")
	case size > redoubt.MaxDiskSize || size%sector != 0:
		return fail(fmt.Errorf("a disk cannot have a size of %d bytes: %w", size, redoubt.ErrInvalid), fmt.Sprintf("the size must be a multiple of %d bytes, and at most %d bytes", sector, uint64(redoubt.MaxDiskSize)))
	}
	if err := gr.disks.MakeRoom(d.ID, size); err != nil { // the operator may not have synced the image
		return out, err
	}
	if err := gr.noteSize(d); err != nil {
		return out, err
	}
	out.After.Size = size
	if err := gr.setSize(out.After); err != nil {
		return out, err
	}
	if out.CopyBytes, err = gr.enlarge(ctx, out.Before.Size, out.After, o.Zero); err != nil {
		return out, err
	}
	gr.log.Info("disk grown", "disk", name, "from", out.Before.Size, "to", size, "bytes_to_copy", out.CopyBytes)
	return out, nil
}

// setSize stores the size of d in the identity.
func (gr *growth) setSize(d redoubt.Disk) error {
	gr.sizing.Lock()
	defer gr.sizing.Unlock()
	return gr.authority.changeIdentity(func(id *identity) {
		id.Disks, id.DisksChanged = slices.Clone(id.Disks), true
		id.Disks[diskIndex(id.Disks, d.ID)] = d
	})
}

// enlarge journals that d has grown from so many bytes, and lets clients use it. It returns
// how many bytes will be copied. No sender may be running.
func (gr *growth) enlarge(ctx context.Context, from uint64, d redoubt.Disk, zero bool) (copied uint64, err error) {
	done := func() error {
		gr.note(d)
		return gr.markTold(d)
	}
	if zero {
		return 0, gr.disks.Grow(ctx, d.ID, from, d.Size, done)
	}
	err = gr.disks.Extend(ctx, d.ID, from, d.Size, func() (err error) {
		if copied, err = gr.scheduleCopy(d.ID, redoubt.Extent{Off: from, Len: d.Size - from}); err != nil {
			return err
		}
		return done()
	})
	return copied, err
}

// scheduleCopy has the catch-up copy the data that the image holds in a new range.
func (gr *growth) scheduleCopy(d redoubt.DiskID, added redoubt.Extent) (bytes uint64, err error) {
	data, err := gr.dataIn(d, added)
	cursor := gr.secondary()
	if err != nil || len(data) == 0 || cursor == nil { // protecting the group again copies everything
		return 0, err
	}
	for _, e := range data {
		bytes += e.Len
	}
	if err := gr.custody.GiveUp(cursor, gr.journal.Head().LSN); err != nil {
		return 0, err
	}
	if err := gr.dropped.Include(d, data); err != nil {
		return 0, err
	}
	return bytes, gr.journal.MarkDirty(d, data)
}

// dataIn returns the parts of a new range that may hold data. No record wrote them, so
// verification is told that they are expected to have changed.
func (gr *growth) dataIn(d redoubt.DiskID, added redoubt.Extent) ([]redoubt.Extent, error) {
	data, err := gr.disks.BackingData(d, added)
	for _, e := range data {
		gr.verify.digests.Invalidate(d, e)
	}
	return data, err
}

// markTold stores that the growth of d is complete.
func (gr *growth) markTold(d redoubt.Disk) error {
	told, err := gr.told()
	if err != nil {
		return err
	}
	told[d.ID] = d.Size
	return gr.putState(sizesKey, told)
}

// noteSize remembers the size of a disk that has not grown yet.
func (gr *growth) noteSize(d redoubt.Disk) error {
	if told, err := gr.told(); err != nil || told[d.ID] != 0 {
		return err
	}
	return gr.markTold(d)
}

func (gr *growth) told() (map[redoubt.DiskID]uint64, error) {
	told, ok, err := loadState[map[redoubt.DiskID]uint64](gr.core, sizesKey)
	if !ok {
		told = map[redoubt.DiskID]uint64{}
	}
	return told, err
}

// finish ends the growth of disks that a crash has interrupted. No client is
// served yet.
func (gr *growth) finish() error {
	told, err := gr.told()
	if err != nil {
		return err
	}
	if gr.authority.Role().Mode != ModeWriter {
		return nil // the disks follow another writer
	}
	first := len(told) == 0
	for _, d := range gr.authority.identity().Disks {
		from, known := told[d.ID]
		switch {
		case first && !known:
			told[d.ID] = d.Size
		case known && from < d.Size:
			if _, err := gr.enlarge(context.Background(), from, d, gr.copiesInCuts); err != nil {
				return err
			}
		}
	}
	if first {
		return gr.putState(sizesKey, told)
	}
	return nil
}

// declaration is a size that was told in an epoch.
type declaration struct {
	epoch redoubt.Epoch
	size  uint64
}

// note remembers that a disk's size is in the stream.
func (gr *growth) note(d redoubt.Disk) {
	gr.declared.Store(d.ID, declaration{gr.authority.Role().Epoch, d.Size})
}

// declare tells the sizes of disks that the secondary takes for smaller: the
// record that said it was in a journal that is gone, or belongs to a history
// that was left.
func (gr *growth) declare(w ship.Welcome) error {
	gr.sizing.Lock()
	defer gr.sizing.Unlock()
	for _, d := range gr.authority.identity().Disks {
		i := diskIndex(w.Disks, d.ID)
		told, _ := gr.declared.Load(d.ID)
		if i < 0 || w.Disks[i].Size >= d.Size || told == (declaration{w.Epoch, d.Size}) {
			continue
		}
		if v, ok := gr.disks.Volume(d.Name); ok && v.Disk().Size < d.Size {
			continue // its growth failed halfway, and its data may not be marked dirty yet
		}
		ws := []redoubt.Write{{Disk: d.ID, Kind: redoubt.KindResize, Extent: redoubt.Extent{Off: d.Size}}}
		if err := gr.disks.AppendControl(ws); err != nil {
			return err
		}
		gr.note(d)
	}
	return nil
}

// repeat is declare after the journal has given up records, which may have told sizes.
func (gr *growth) repeat(w *ship.Welcome) error {
	gr.declared.Clear()
	if w == nil {
		return nil
	}
	return gr.declare(*w)
}

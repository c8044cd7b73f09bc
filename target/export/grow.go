package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A production disk grows in two steps. First a resize record goes into the journal. Once that is
// safe, production takes the size from the history, as a node that took over would. So no write to the
// new range can outlive the record, and a restart at any moment ends with the history's size.

const opGrow = "grow disk"

// Grow enlarges a disk of this node's production. The new range reads as zeros.
func (fb *failbacks) Grow(ctx context.Context, id redoubt.GroupID, name string, size uint64) (before redoubt.Disk, in *Instance, err error) {
	fail := func(cause error, hint, format string, v ...any) (redoubt.Disk, *Instance, error) {
		return before, nil, &redoubt.Error{Op: opGrow, Object: name, Err: fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), cause), Hint: hint}
	}
	g, unlock, err := fb.jobs.begin(ctx, id)
	if err != nil {
		return before, nil, err
	}
	defer unlock()
	if g.State == catalog.StateFailoverCommitPending {
		return fail(redoubt.ErrState, "first run redoubt failover commit "+string(id), "the group's failover is not committed")
	}
	if !g.Moved() {
		return fail(redoubt.ErrState, "run the command on the group's host", "the group is %s", g.State)
	}
	p, err := fb.registry.production(id)
	if err = cmp.Or(err, fb.refuseDuringFailback(id)); err != nil {
		return before, nil, err
	}
	v, ok := p.disks.Volume(name)
	if !ok {
		return fail(redoubt.ErrNotFound, "run `redoubt disk list` to see the disks", "group %s has no such disk", id)
	}
	before = v.Disk()
	asked, _, err := p.journal.State(askedKey(before.ID))
	if err != nil {
		return before, nil, err
	}
	least, _ := strconv.ParseUint(string(asked), 10, 64) // 0 if there is none
	least = max(least, before.Size)
	switch sector := uint64(max(redoubt.SectorSize, before.Sector)); {
	case size == 0:
		return fail(redoubt.ErrInvalid, "add --size", "a failed-over disk has no image from which to take the size")
	case size < least:
		return fail(redoubt.ErrInvalid, "a disk cannot shrink", "the disk has or is growing to %d bytes, and would shrink to %d bytes", least, size)
	case size > redoubt.MaxDiskSize || size%sector != 0:
		return fail(redoubt.ErrInvalid, fmt.Sprintf("the size must be a multiple of %d bytes, and at most %d bytes", sector, uint64(redoubt.MaxDiskSize)), "a disk cannot have a size of %d bytes", size)
	case size == before.Size:
		return before, p.Instance, nil
	case p.disks.ReadOnly() != nil:
		return fail(redoubt.ErrState, "try again when the move or failback has ended", "the disk takes no writes")
	}
	return before, p.Instance, p.grow(ctx, before.ID, size)
}

// askedKey is where the journal has the size of a disk's last resize record. The history would refuse a smaller one.
func askedKey(id redoubt.DiskID) string { return "size-" + id.String() }

func (p *production) grow(ctx context.Context, id redoubt.DiskID, size uint64) error {
	if err := p.journal.PutState(askedKey(id), strconv.AppendUint(nil, size, 10)); err != nil {
		return err
	}
	ws := []redoubt.Write{{Disk: id, Kind: redoubt.KindResize, Extent: redoubt.Extent{Off: size}}}
	if err := p.disks.AppendControl(ws); err != nil {
		return err
	}
	if err := p.journal.Sync(ctx, ws[0].LSN); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for p.sizesFrom() < ws[0].LSN {
		if uptime.Sleep(ctx, poll) != nil {
			return &redoubt.Error{Op: "grow a disk of group", Object: string(p.Group), Err: fmt.Errorf("%w: %w", p.notSafe(), redoubt.ErrUnavailable), Hint: "the disk grows by itself as soon as that is resolved"}
		}
	}
	return p.followSizes()
}

// sizesFrom returns the last LSN that no takeover can lose.
func (p *production) sizesFrom() redoubt.LSN {
	if p.mirror.on.Load() {
		return p.mirror.settled()
	}
	g, _ := p.node.o.Node.Catalog().Group(p.Group)
	return min(p.store.Acked(), g.Committed.LSN)
}

// followSizes gives the disks the sizes that they have in the history.
func (p *production) followSizes() error {
	p.growing.Lock()
	defer p.growing.Unlock()
	for _, d := range p.node.o.Node.Catalog().DisksAt(p.Group, redoubt.Position{Epoch: p.Epoch, LSN: max(p.Point.LSN, p.sizesFrom())}) {
		o := p.overlay(d.ID)
		if o == nil || o.Size() >= d.Size {
			continue
		}
		spec, from := p.currentSpec(), o.Size()
		spec.Disks[slices.Index(p.overlays, o)].Size = d.Size
		err := o.grow(d.Size, func() error { return p.saveSpec(spec) })
		if err == nil {
			err = p.disks.Resize(d.ID, from, d.Size, func() error { return nil })
		}
		if err != nil {
			return &redoubt.Error{Op: opGrow, Object: d.Name, Err: err}
		}
		p.log.Info("disk grown", "disk", d.Name, "from", from, "to", d.Size)
		if err := p.restartReverse(0); err != nil { // The host learns the size when the stream connects.
			return err
		}
	}
	return nil
}

// checkSizes keeps a failback from leaving the host with a smaller disk than the history has.
func (p *production) checkSizes(head redoubt.LSN) error {
	p.growing.Lock()
	defer p.growing.Unlock()
	for _, d := range p.node.o.Node.Catalog().DisksAt(p.Group, redoubt.Position{Epoch: p.Epoch, LSN: head}) {
		if o := p.overlay(d.ID); o != nil && o.Size() < d.Size {
			return &redoubt.Error{Op: "fail back group", Object: string(p.Group), Err: fmt.Errorf("disk %s has not finished growing: %w", d.Name, redoubt.ErrState),
				Hint: "start or replace the node that is down or full, and try again"}
		}
	}
	return nil
}

// saveSpec replaces the spec. If the error is vfs.NeedsSpace, the old one still holds.
func (in *Instance) saveSpec(s Spec) error {
	err := writeSpec(in.dir, s)
	if stored, bad := readSpec(in.dir); err != nil && bad == nil && !slices.Equal(stored.Disks, s.Disks) {
		return vfs.NeedsSpace{Err: err}
	}
	return err
}

// CurrentDisks returns the disks with their present sizes. Disks has those at the opening.
func (in *Instance) CurrentDisks() []redoubt.Disk {
	disks := slices.Clone(in.Disks)
	for i, o := range in.overlays {
		disks[i].Size = o.Size()
	}
	return disks
}

func (in *Instance) currentSpec() Spec {
	s := in.Spec
	s.Disks = in.CurrentDisks()
	return s
}

// grow enlarges the files, and then has commit store the size with which they are opened.
func (o *Overlay) grow(size uint64, commit func() error) error {
	if err := o.Sync(); err != nil { // Reads wait for the sync below, which then has little to do.
		return err
	}
	o.syncing.Lock()
	defer o.syncing.Unlock()
	o.writing.Lock()
	defer o.writing.Unlock()
	if err := errors.Join(o.check(opGrow, redoubt.Extent{}), o.data.checkStamps()); err != nil {
		return err
	}
	o.stamping.Lock()
	err := o.data.grow(roundUp(size), o.currentStamp(), o.key, commit)
	o.stamping.Unlock()
	if err != nil {
		return o.latch(err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.blocks.move(blockRun{o.Size() / overlayBlock, o.blocks.blocks}, copied, inBase, nil) // A short block has another checksum.
	o.blocks.grow(roundUp(size) / overlayBlock)
	if o.idle != nil {
		o.idle.grow(o.blocks.blocks)
	}
	o.size.Store(size)
	o.version.Add(1)
	return nil
}

// Measure returns the disk's size. With Resize, it lets a blockdev.Group follow when the overlay has grown.
func (o *Overlay) Measure() (uint64, error) { return o.Size(), nil }

// Resize fails unless the overlay already has that size.
func (o *Overlay) Resize(size uint64) error { return o.check(opGrow, redoubt.Extent{Len: size}) }

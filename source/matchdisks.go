package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A host that was reinstalled or restored from a snapshot may have other disks than the
// secondary knows. They are matched before a resynchronisation or reverse replication begins:
//
//	                     resynchronisation        reverse replication
//	smaller here         enlarged                 enlarged
//	larger here          grows at the secondary   grows after the failback
//	missing here         leaves the group         the operator adds it
//	only here            joins the group          joins after the failback
//	another number here  see renumber.go          see renumber.go
//
// What needs an operator is reported by Group.Blocked.

// matchForResync makes the disks fit what the secondary knows, before they are compared with
// it. It may be repeated. The caller holds step.
func (g *Group) matchForResync(w ship.Welcome) (err error) {
	defer func() { g.roster.noteBlocked(err) }()
	if len(w.Disks) == 0 {
		return nil
	}
	if err := g.roster.checkNumbers(w.Disks, w.NextDisk); err != nil {
		return err
	}
	here := g.Disks()
	missing := disksNotIn(w.Disks, here)
	if len(missing) == len(w.Disks) {
		return &redoubt.Error{Op: "resynchronise", Object: string(g.cfg.Name), Err: obstacle("this host has none of the disks that the secondary site has for the group"),
			Hint: "protect the disks in a group with another name; the recovery points of this group are kept"}
	}
	if err := g.growth.catchUpSizes(w.Disks); err != nil {
		return err
	}
	for _, d := range disksNotIn(missing, g.authority.identity().Gone) {
		g.log.Warn("removing a disk from the group, because the secondary site has it but this host does not; earlier recovery points keep the disk", "disk", d.Name)
	}
	return g.authority.changeIdentity(func(id *identity) {
		id.Next, id.Joining, id.Leaving = max(id.Next, w.NextDisk), diskIDs(disksNotIn(here, w.Disks)), diskIDs(missing)
		id.Gone = append(disksNotIn(id.Gone, missing), missing...)
	})
}

// matchForReverse makes the disks fit a reverse stream, or refuses it. The caller holds step.
func (g *Group) matchForReverse(disks []redoubt.Disk) error {
	next := redoubt.DiskID(0)
	if w := g.contact.heard().welcome; w != nil {
		next = w.NextDisk
	}
	if err := g.roster.checkNumbers(disks, next); err != nil {
		return err
	}
	if err := g.roster.checkReverse(disks); err != nil {
		return err
	}
	return g.kind.openReverse(disks)
}

// catchUpSizes enlarges the disks that are smaller here than at the secondary. An image file
// is extended by a hole if need be. The caller holds step.
func (gr *growth) catchUpSizes(there []redoubt.Disk) error {
	for _, d := range gr.authority.identity().Disks {
		i := diskIndex(there, d.ID)
		v, open := gr.disks.Volume(d.Name)
		if i < 0 || !open || v.Disk().Size >= there[i].Size {
			continue
		}
		from := v.Disk().Size
		d.Size = there[i].Size
		if err := gr.disks.MakeRoom(d.ID, d.Size); err != nil {
			return &redoubt.Error{Op: "enlarge disk", Object: d.Name, Err: obstacle("the disk has %d bytes on this host but %d bytes at the secondary site, and cannot be enlarged: %v", from, d.Size, err),
				Hint: fmt.Sprintf("enlarge the disk's device on %s to at least %d bytes, for example with lvextend; replication then continues automatically", gr.host.Name, d.Size)}
		}
		if err := gr.disks.Resize(d.ID, from, d.Size, func() error { return gr.adoptSize(d, from) }); err != nil {
			return err
		}
		gr.log.Warn("enlarged the disk to the size that it has at the secondary site", "disk", d.Name, "from", from, "to", d.Size)
	}
	return nil
}

// adoptSize stores a size that the secondary already knows. If the new range holds data, which
// no journal describes, reverse replication is told to overwrite the whole disk. If that is under way
// already, production has grown since and sends all that it writes there, so the range is erased.
func (gr *growth) adoptSize(d redoubt.Disk, from uint64) error {
	var data []redoubt.Extent
	var err error
	if gr.kind.readable() { // otherwise the whole disk is compared
		data, err = gr.dataIn(d.ID, redoubt.Extent{Off: from, Len: d.Size - from})
	}
	switch mode := gr.authority.Role().Mode; {
	case err != nil || len(data) == 0 || mode == ModeWriter:
	case mode == ModeReplica:
		err = gr.disks.Blank(context.Background(), d.ID, from)
	default:
		err = gr.authority.changeIdentity(func(id *identity) { id.Foreign = append(without(id.Foreign, d.ID), d.ID) })
	}
	if err != nil {
		return err
	}
	return gr.storeToldSize(d)
}

// storeToldSize stores a size for which the journal needs no resize record.
func (gr *growth) storeToldSize(d redoubt.Disk) error {
	if err := gr.setSize(d); err != nil {
		return err
	}
	return gr.markTold(d)
}

// disksNotIn returns the disks whose numbers are not among others.
func disksNotIn(disks, others []redoubt.Disk) []redoubt.Disk {
	ids := diskIDs(others)
	return slices.DeleteFunc(slices.Clone(disks), func(d redoubt.Disk) bool { return slices.Contains(ids, d.ID) })
}

func diskIDs(disks []redoubt.Disk) (ids []redoubt.DiskID) {
	for _, d := range disks {
		ids = append(ids, d.ID)
	}
	return ids
}

// blockage is why replication could not begin, and the role that this host had then.
type blockage struct {
	err   error
	mode  Mode
	epoch redoubt.Epoch
}

// concerns reports whether b was recorded in the role r.
func (b *blockage) concerns(r Role) bool { return b.mode == r.Mode && b.epoch == r.Epoch }

// noteBlocked records the outcome of an attempt to begin replication; nil means that it began.
func (ro *roster) noteBlocked(err error) {
	r := ro.authority.Role()
	ro.blocked.Store(&blockage{err, r.Mode, r.Epoch})
}

// Blocked returns why this host refuses reverse replication, or cannot begin a
// resynchronisation or take over, with a hint, or nil if nothing is in the way.
func (g *Group) Blocked() error {
	if len(g.roster.newNumbers()) > 0 {
		return g.roster.renumberError()
	}
	if b := g.roster.blocked.Load(); b != nil && b.err != nil && b.concerns(g.Role()) {
		return b.err
	}
	if err := g.stranded.Load(); err != nil {
		return *err
	}
	return nil
}

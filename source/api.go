package source

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

// What the daemon, which answers operators and the secondary, asks of a group. Status and
// Operate have files of their own.

// Role returns the group's present role.
func (g *Group) Role() Role { return g.authority.Role() }

// Disks returns the group's disks as they are now. Do not change them.
func (g *Group) Disks() []redoubt.Disk { return g.authority.identity().Disks }

// Troubles returns what the group's secondary suffers from as a whole, as it said
// last; none while the group's writes are kept here.
func (g *Group) Troubles() []ship.Trouble {
	if s := g.contact.sending(); s != nil {
		return s.Status().Troubles
	}
	return g.contact.heard().troubles
}

// Open returns the address at which every user of this host may write to the group's
// disks, or nothing.
func (g *Group) Open() string { return g.exports.open() }

// Shared reports whether the group's disks may have several writers.
func (g *Group) Shared() bool { return g.exports.shared() }

// WriterConflict describes a disk that several clients write to, or try to.
func (g *Group) WriterConflict() blockdev.WriterConflict { return g.exports.server.WriterConflict() }

// RefusedNames returns, for each disk whose bare export name is refused to unidentified clients, the name
// that admits them. It is empty while this host is not the writer.
func (g *Group) RefusedNames() map[string]string {
	switch {
	case g.Role().Mode != ModeWriter:
		return nil
	case g.exports.remote().Addr == nil:
		return g.exports.server.Refusing(blockdev.FromContainer)
	}
	return g.exports.server.Refusing(blockdev.FromContainer, blockdev.FromTCP)
}

// ReadmitClients is blockdev.Server.Readmit.
func (g *Group) ReadmitClients() (changed bool, err error) { return g.exports.server.Readmit() }

// Users says who on this host uses a disk, and whether none of the group's hooks
// prepares those users for a planned failover. A script is taken to know what it does.
func (g *Group) Users(disk string) (u blockdev.Users, unfrozen bool) {
	u = g.exports.server.Users(disk)
	if g.exports.server.Clients(disk) == 0 || g.settings().Hooks.Scripts != "" {
		return u, false
	}
	covered := len(u.Mounts) > 0 && !slices.ContainsFunc(u.Mounts, func(m string) bool { return !slices.Contains(g.settings().Hooks.Mounts, m) })
	return u, !covered
}

// UnflushedClients describes the clients whose caches were not flushed when a planned failover ended an epoch.
func (g *Group) UnflushedClients(e redoubt.Epoch) []string {
	if s := g.authority.lastStop(); s.Epoch == e {
		return s.Unflushed
	}
	return nil
}

// RemoveDisk takes a disk out of the group: its clients are sent away, what they
// wrote is made durable in its image, which is left alone from then on, and the
// order of writes says that it has left. Points of before keep it. A host that does
// not write the group lets go of disks that its history does not have.
//
// If the disk has clients, mayDisconnect is called right before they are sent away, and its error
// refuses the removal. It may be nil, and must not change the group.
func (g *Group) RemoveDisk(ctx context.Context, name string, mayDisconnect func() error) (redoubt.Disk, error) {
	if d, ok := g.authority.identity().disk(name); ok {
		if err := g.interference.refuseReplaced("remove a disk from group", d); err != nil {
			return d, err
		}
	}
	return g.roster.remove(ctx, name, mayDisconnect)
}

// CanRemoveDisk reports whether the group's state allows RemoveDisk now.
func (g *Group) CanRemoveDisk(name string) bool {
	_, err := g.roster.removable(name)
	return err == nil
}

// TLSClients returns the sorted names of the clients that are connected with a certificate.
func (g *Group) TLSClients() (names []string) {
	for _, name := range g.exports.tlsClients.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Bookmark names the present position and returns it, once it is durable here.
func (g *Group) Bookmark(ctx context.Context, name string, kind BookmarkKind) (Bookmarked, error) {
	b, err := g.bookmarks.add(ctx, name, kind)
	if err == nil {
		err = g.rememberBookmark(redoubt.Bookmark{Name: name}, b.Position)
	}
	return b, err
}

// Bookmarks returns the counters.
func (g *Group) Bookmarks() Bookmarks { return g.bookmarks.counted() }

// Freeze brings what the group's hooks name and what is in use to rest, and returns
// what lets it go on; if there is nothing both do nothing. thaw must be called, and may be called
// again. After hooks.hold everything is thawed anyway.
func (g *Group) Freeze(ctx context.Context, name string) (thaw func() freeze.Report, err error) {
	return g.bookmarks.freeze(ctx, name)
}

// BarrierFreeze runs the freeze hooks; m.Set names the set. Everything is
// thawed by Release, Abort, or when the hooks' limit is over.
func (g *Group) BarrierFreeze(ctx context.Context, m redoubt.Bookmark) (freeze.Report, error) {
	return g.joint.freeze(ctx, m)
}

// BarrierHold holds clients' writes back, for limit at most, and places the
// bookmark. It is invisible until the secondary's catalog has the set.
func (g *Group) BarrierHold(ctx context.Context, m redoubt.Bookmark, limit time.Duration) (redoubt.Position, error) {
	return g.joint.hold(ctx, m, limit)
}

// BarrierRelease lets everything go on. If it returns nil the writes were held
// back from BarrierHold until this call, and the bookmark is durable.
func (g *Group) BarrierRelease(ctx context.Context, set redoubt.SetID) (Released, error) {
	return g.joint.release(ctx, set)
}

// BarrierAbort lets everything go on; the bookmark stays void. It is allowed at
// any time, also for a set that the group does not take part in.
func (g *Group) BarrierAbort(set redoubt.SetID) freeze.Report { return g.joint.abort(set) }

// StartVerify begins to compare the disks with what the secondary has, if that
// is not under way. VerifyStatus tells what comes of it.
func (g *Group) StartVerify() error { return g.verify.request(passRequested) }

// StartQuickVerify is like StartVerify, but reads only the chunks that were written, or have come
// into doubt, since they were last read.
func (g *Group) StartQuickVerify() error { return g.verify.request(passRequestedQuick) }

// StartRepair begins to rewrite the blocks that differ with what the secondary has, after it has
// saved them as a branch. It ends with a comparison, of which VerifyStatus tells.
func (g *Group) StartRepair() error { return g.verify.requestRepair() }

// AcceptDamage clears the warning that damage to an image may have been replicated.
func (g *Group) AcceptDamage() error { return g.verify.acceptDamage() }

// StopVerify gives a comparison up and waits for its end.
func (g *Group) StopVerify() { g.verify.stop() }

// VerifyStatus tells about the comparison that runs, or ran last.
func (g *Group) VerifyStatus() VerifyStatus { return g.verify.status() }

// SuspectedDisks names the disks that VerifyStatus.Suspicion is about.
func (g *Group) SuspectedDisks() (names []string) {
	doubts := g.verify.trust().Disks
	for _, d := range g.Disks() {
		if t := doubts[d.ID]; t.Damaged || t.Doubt >= trust.Suspected {
			names = append(names, d.Name)
		}
	}
	return names
}

// ForceResume lets clients write although the catalog has not agreed. If the
// secondary was promoted meanwhile, what is written here from now on is a tail
// that its history does not have: this side is fenced at its next contact, and
// the receipt lists it.
func (g *Group) ForceResume() (job uint64, err error) { return g.stopper.force() }

// Receipt returns what was lost, if this side was fenced.
func (g *Group) Receipt() (Receipt, bool) {
	last := g.receipts.last.Load()
	if last == nil {
		return Receipt{}, false
	}
	r := *last
	r.Writes = slices.Clone(r.Writes)
	return r, true
}

// Branches lists the group's branches, by epoch and fork. The error wraps
// redoubt.ErrCorrupt if one cannot be read.
func (g *Group) Branches() ([]Branch, error) { return g.branches.list() }

// ReadBranch calls fn with the branch's writes in order, at most about a
// mebibyte at a time. They are valid during the call only.
func (g *Group) ReadBranch(ctx context.Context, id string, fn func([]redoubt.Write) error) error {
	return g.branches.read(ctx, id, fn)
}

// DropBranch deletes a branch for good.
func (g *Group) DropBranch(id string) (Branch, error) { return g.branches.drop(id) }

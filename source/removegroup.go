package source

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// Removed says what is left of a group that the host does not run any more.
type Removed struct {
	// Told: the secondary expects nothing more from here.
	Told bool
	// Unapplied is why the images may lack writes that the journal has; nil: they have
	// every one, durably, and the journal may be purged.
	Unapplied error
	// Altered is why the files at the images' paths may lack writes that the journal cannot restore:
	// another program has replaced or changed them, or the secondary has newer writes.
	Altered error
}

// lastWrites is how long a removal waits for what is on its way to the secondary.
const lastWrites = 10 * time.Second

// Remove ends a group's protection in the name of by, and closes it. Its files and its
// recovery points stay. Without force it is refused while a client or the secondary would
// miss something. After an error the group is served as before.
func (h *Host) Remove(ctx context.Context, id redoubt.GroupID, by string, force bool) (out Removed, err error) {
	s, err := h.slot(id)
	if err != nil {
		return out, err
	}
	var outdated error
	if f := s.failure(); f == nil {
		outdated = s.opened().imagesOutdated() // before the answer to resign replaces what the secondary said
		out.Told, err = s.opened().resign(ctx, by, force)
	} else if out.Unapplied = f.Err; !force {
		err = refuseRemoval(id, obstacle("the group could not be opened, so its journal may hold writes that its images lack (%v)", f.Err), "fix that problem first, or add --force to delete the group and keep its journal")
	}
	if err != nil {
		return Removed{}, err
	}
	crashpoint.Here("source.delete.resigned")
	h.mu.Lock()
	h.slots = slices.DeleteFunc(slices.Clone(h.slots), func(k *slot) bool { return k == s })
	h.mu.Unlock()
	if s.stop != nil {
		s.stop()
	}
	if g := s.opened(); g != nil {
		out.Altered = cmp.Or(outdated, g.imagesOutdated(), g.imagesAltered())
		out.Unapplied = errors.Join(out.Unapplied, g.closeForGood(), g.disks.Err())
	}
	if out.Unapplied != nil {
		out.Unapplied = errors.Join(out.Unapplied, h.cfg.noteRemoval(id))
	}
	h.findLeftovers()
	return out, nil
}

// imagesOutdated returns why the secondary may have writes that this host lacks, or nil.
func (g *Group) imagesOutdated() error {
	if g.authority.Role().Mode != ModeWriter {
		return errors.New("the group has failed over, and its production disks are at the secondary site")
	}
	if lost := g.contact.heard().lost; lost != "" {
		return errors.New("the group needs a resynchronisation: " + lost)
	}
	return nil
}

func refuseRemoval(id redoubt.GroupID, why error, hint string) error {
	return &redoubt.Error{Op: "delete group", Object: string(id), Err: why, Hint: hint}
}

// resign takes the disks from the clients, and has the secondary end the protection.
func (g *Group) resign(ctx context.Context, by string, force bool) (told bool, err error) {
	if err := g.mayResign(force); err != nil {
		return false, err
	}
	_, resume := g.withdrawShares()
	defer resume()
	for _, e := range g.exports.server.Exports() {
		_ = g.exports.server.Remove(e.Name) // it is there
	}
	if err = g.awaitReplication(ctx); err == nil || force {
		err = g.unprotect(ctx, by)
	}
	if err == nil || force {
		return err == nil, nil
	}
	g.authority.step.Lock() // the era stays until the server knows it
	defer g.authority.step.Unlock()
	for _, v := range g.disks.Volumes() {
		_ = g.exports.add(v) // it was there
	}
	return false, err
}

func (g *Group) mayResign(force bool) error {
	id := g.cfg.Name
	branches, err := g.Branches()
	_, frozen := g.bookmarks.freezer.Frozen()
	switch {
	case err != nil:
		return err
	case len(branches) > 0:
		return refuseRemoval(id, obstacle("the group has branches, which are the only copy of writes that a failover lost"), "list the branches with redoubt branch list, and delete them with redoubt branch remove")
	case frozen:
		return refuseRemoval(id, obstacle("the group's file systems or applications are frozen right now"), "try again in a moment")
	case force:
		return nil
	case g.authority.Role().Mode != ModeWriter:
		return refuseRemoval(id, obstacle("the group has failed over, so the disks on this host are not the production disks"), "fail back first, or add --force to delete the group without a failback; writes that this host never replicated then remain only in its images")
	case g.failingOver():
		return refuseRemoval(id, obstacle("a failover of the group is in progress"), "wait for the failover to finish, or cancel it")
	}
	if err := cmp.Or(g.disks.Err(), g.disks.NoSpace()); err != nil {
		return err
	}
	for _, d := range g.Disks() {
		if err := g.interference.refuseReplaced("delete group", d); err != nil {
			return err
		}
		if g.exports.server.Clients(d.Name) > 0 {
			return refuseRemoval(id, obstacle("clients are connected to disk %s", d.Name), "stop the clients, or unmount the disk and run redoubt disk detach; --force disconnects the clients")
		}
	}
	return nil
}

// awaitReplication returns nil once the newest recovery point is what the disks hold, or
// if the group is not protected.
func (g *Group) awaitReplication(ctx context.Context) error {
	if err := g.flush(g.journal.Head().LSN); err != nil || g.secondary() == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lastWrites)
	defer cancel()
	for {
		st := g.Status()
		copying := !st.CopyComplete || st.GapOn || len(st.Joining) > 0
		if !copying && st.Lost == "" && st.Acked >= st.Head.LSN {
			return nil
		}
		if ctx.Err() != nil || st.Sender == nil || !st.Sender.Connected {
			return refuseRemoval(st.ID, obstacle("the group has unreplicated writes"), "wait until redoubt status shows no replication lag; with --force, these writes are kept in the images but are in no recovery point")
		}
		_ = uptime.Sleep(ctx, ackPoll)
	}
}

func (g *Group) unprotect(ctx context.Context, by string) error {
	if err := g.authority.onlyWriter("delete group", string(g.cfg.Name), "the group has just failed over"); err != nil {
		return err
	}
	if h := g.authority.held(); h.State == stateUnprotected && h.Ask == nil {
		return nil
	}
	o, err := g.Operate(ctx, ship.AskUnprotect, by, "deleted at its host", false)
	if err == nil || errors.Is(err, redoubt.ErrNotFound) || o.State == stateUnprotected {
		return nil
	}
	return refuseRemoval(g.cfg.Name, err, "the secondary site has not confirmed the deletion; --force deletes the group without its confirmation")
}

// closeForGood is close for a group whose sockets no next life takes over.
func (g *Group) closeForGood() error {
	g.end()
	g.replica().swap(nil)
	g.exports.setPort(nil)
	g.host.Sockets.Drop(g.exports.local)
	return g.close()
}

// Purge deletes the journal and the folder of a group that is not open, and takes the marks
// off its disks, whose content stays. So does the list of its clients, which the next group
// at that socket must refuse. It may be called again after a crash.
func (c *Config) Purge(cfg GroupConfig) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	g := &core{cfg: cfg, host: c}
	c.wipeTraces(cfg.Disks)
	if c.DeviceTraces != "" {
		_ = os.Remove(g.spareTracePath()) // the next group of this name would overwrite it
	}
	if err := journal.Remove(g.journalDir()); err != nil {
		return err
	}
	crashpoint.Here("source.delete.journal")
	if err := os.RemoveAll(g.folder()); err != nil || vacant(c.storeDir()) {
		return err
	}
	return vfs.OS.SyncDir(c.storeDir())
}

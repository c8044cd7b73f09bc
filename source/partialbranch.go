package source

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

// After an image was replaced or changed, the journal has the only copy of its unreplicated writes. If they do
// not continue a recovery point, no branch can show the disks as they were. The writes are then laid
// on the failover's point as a partial branch, which gives a warning when it is opened.

// lacksBase reports whether the images cannot be trusted, and the journal's records are not known to
// continue the secondary's history.
func (r *reverse) lacksBase(ctx context.Context, role Role) bool {
	g := r.group
	if role.Mode != ModeFenced || !g.watchesDisks {
		return false
	}
	if !role.Replaced {
		return g.journalIncomplete(role) && g.disksInDoubt()
	}
	trimmed := g.journal.Tail() - 1
	return g.journalIncomplete(role) || trimmed > g.lastConfirmed() && g.branches.lastCommon(ctx, role, r.start.fork) <= trimmed
}

// keepPartial is keepTail for a journal that lacks a base.
func (r *reverse) keepPartial(role Role) (string, error) {
	g := r.group
	if g.branches.waived() {
		return "", nil
	}
	var dir string
	err := g.despiteTrims(func() (err error) {
		dir, err = r.savePartial(g.running, role)
		return err
	})
	if err != nil {
		return "", g.branches.notSaved(g.branches.dir(""), err)
	}
	if !g.journalIncomplete(role) {
		return dir, nil
	}
	compared, err := r.keepTail(role)
	return cmp.Or(compared, dir), err
}

// savePartial saves the journal's unreplicated writes, and returns the branch's folder, or "" if there are none.
func (r *reverse) savePartial(ctx context.Context, role Role) (string, error) {
	g, at, disks := r.group, r.failoverPoint(), diskIDs(r.shared())
	eachWrite := func(fn func(redoubt.Write) error) error {
		from := g.journal.Tail()
		if role.Unrelated { // otherwise an acknowledged write may be part of an unfinished copy, and in no point
			from = max(from, g.lastConfirmed()+1)
		}
		return g.journal.Replay(from, func(w *redoubt.Write) error {
			if w.Kind != redoubt.KindWrite && !w.Kind.Zeroes() || !slices.Contains(disks, w.Disk) {
				return ctx.Err()
			}
			return fn(redoubt.Write{Disk: w.Disk, Kind: w.Kind, Extent: w.Extent, Data: w.Data, CRC: w.CRC})
		})
	}
	found := errors.New("found a write")
	if err := eachWrite(func(redoubt.Write) error { return found }); !errors.Is(err, found) {
		return "", err
	}
	id, err := g.branches.tailID(at, branchid.Partial)
	dir := g.branches.dir(id)
	if err != nil || g.branches.exists(id) {
		return dir, err
	}
	if err := g.branches.noteBase(ctx, id, at); err != nil {
		return "", err
	}
	info, err := g.journal.MakeBranch(dir, at, eachWrite)
	if err != nil {
		return "", err
	}
	return dir, noteBranch(dir, info)
}

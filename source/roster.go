package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
)

// roster is how disks join the group and leave it while it is protected.
type roster struct {
	*core
	authority *authority
	contact   *contact
	exports   *exports
	leaves    *leaves
	verify    *verifier
	copy      *copier // of the group
	adds      *copier // of the disk that is being added

	// endStream has the sender begin again: a stream carries the disks that its Hello names.
	endStream atomic.Pointer[context.CancelFunc]
	// blocked is the outcome of the last attempt to match the disks with the secondary's.
	blocked atomic.Pointer[blockage]
}

// removable returns the disk with the name, or why it cannot be removed now.
func (ro *roster) removable(name string) (redoubt.Disk, error) {
	id := ro.authority.identity()
	d, ok := id.disk(name)
	fail := func(err error, hint string) (redoubt.Disk, error) {
		return d, &redoubt.Error{Op: "remove disk", Object: name, Err: err, Hint: hint}
	}
	if !ok {
		return fail(redoubt.ErrNotFound, "run `redoubt disk list` to see the disks")
	}
	joining, follows := slices.Contains(id.Joining, d.ID), ro.authority.Role().Mode != ModeWriter
	w := ro.contact.heard().welcome
	job := w != nil && w.Job != nil
	unknown := w != nil && len(w.Disks) > 0 && diskIndex(w.Disks, d.ID) < 0
	_, stopped := ro.authority.stopped()
	_, gap := ro.custody.Gap()
	_, _, copied := ro.copy.Progress()
	copying := gap || !copied
	switch {
	case follows && unknown && len(id.Disks) > 1:
	case follows && unknown:
		return fail(fmt.Errorf("the disk is the group's last disk on this host: %w", redoubt.ErrState),
			"first add one of the other disks that redoubt status names. If there is none, run redoubt group remove "+string(ro.cfg.Name)+
				" --force, and protect a new image under the same group and disk name, as on a reinstalled host")
	case follows:
		return d, ro.authority.onlyWriter("remove disk", name, "remove the disk after the group has failed back to this host")
	case stopped || job:
		return fail(fmt.Errorf("a failover of the group is in progress: %w", redoubt.ErrState), "wait for the failover to finish, or cancel it")
	case ro.secondary() == nil:
		return fail(fmt.Errorf("the group is not protected: %w", redoubt.ErrState), "the secondary site would never learn that the disk was removed; first run: redoubt group protect "+string(ro.cfg.Name))
	case !joining && copying && !ro.copiesInCuts: // no cut is complete while a disk is missing
		return fail(fmt.Errorf("the disks are being copied to the secondary site: %w", redoubt.ErrState), "wait until the group's state is Protected")
	case !joining && len(ro.authority.identity().members()) == 1:
		return fail(fmt.Errorf("the disk is the group's last disk: %w", redoubt.ErrState), "to end the group's protection, run redoubt group unprotect "+string(ro.cfg.Name))
	}
	return d, nil
}

// remove does Group.RemoveDisk. A crash before group.json says so leaves the disk as it
// was; after that the rest is done by itself.
func (ro *roster) remove(ctx context.Context, name string, mayDisconnect func() error) (redoubt.Disk, error) {
	ro.authority.step.Lock()
	defer ro.authority.step.Unlock()
	d, err := ro.removable(name)
	if err == nil && mayDisconnect != nil && ro.exports.server.Clients(name) > 0 {
		err = mayDisconnect()
	}
	if err != nil {
		return d, err
	}
	follows := ro.authority.Role().Mode != ModeWriter
	v, _ := ro.disks.Volume(name)
	if err := ro.exports.server.Remove(name); err != nil && ro.servesDisks {
		return d, err
	}
	err = ro.disks.Remove(ctx, d.ID, func() error {
		crashpoint.Here("source.remove.closed")
		return ro.authority.changeIdentity(func(id *identity) { id.remove(d) })
	})
	if _, stays := ro.authority.identity().disk(name); stays {
		return d, &redoubt.Error{Op: "remove disk", Object: name, Err: errors.Join(err, ro.exports.add(v)), Hint: "the disk stays in the group; fix the cause, and remove the disk again"}
	}
	if err != nil {
		ro.log.Warn("cannot close the image of a removed disk", "disk", name, "err", err)
	}
	crashpoint.Here("source.remove.durable")
	ro.log.Warn("disk removed", "disk", name, "hint", "if the configuration still lists the disk, remove it there too")
	if follows {
		return d, nil
	}
	return d, ro.leaves.tell()
}

// learn compares the disks with what the secondary of this epoch knows: one
// that is there has joined, one that is not has left. History may have been left
// at a point of before: then they are to join and leave once more.
func (ro *roster) learn(w ship.Welcome) {
	if len(w.Disks) == 0 || w.Epoch != ro.authority.Role().Epoch {
		return
	}
	there := func(id redoubt.DiskID) bool { return diskIndex(w.Disks, id) >= 0 }
	now := ro.authority.identity()
	next := now
	next.Next, next.Foreign, next.Wanted = max(now.Next, w.NextDisk), nil, nil
	for _, d := range now.Disks {
		next.Next = max(next.Next, d.ID+1)
	}
	next.Joining = diskIDs(disksNotIn(now.Disks, w.Disks))
	next.Leaving = diskIDs(numbered(now.Gone, diskIDs(w.Disks)...))
	if fmt.Sprint(next) == fmt.Sprint(now) {
		return
	}
	err := ro.authority.changeIdentity(func(id *identity) {
		// What was removed meanwhile is not in the answer.
		same := len(id.Disks) == len(now.Disks)
		if same {
			id.Next, id.Joining, id.Leaving, id.Foreign, id.Wanted = next.Next, next.Joining, next.Leaving, nil, nil
		}
	})
	if err != nil {
		ro.log.Warn("cannot store the secondary site's list of the group's disks", "err", err)
		return
	}
	for _, d := range now.Disks {
		if slices.Contains(now.Joining, d.ID) && there(d.ID) {
			ro.tenant().Changed()
			ro.log.Info("disk added: new recovery points include it", "disk", d.Name)
		}
	}
}

// run has disks join and leave, one after the other, until ctx is done.
func (ro *roster) run(ctx context.Context) {
	var complained time.Time
	for ctx.Err() == nil {
		id := ro.authority.identity()
		_, stopped := ro.authority.stopped()
		var err error
		switch {
		case len(id.Leaving)+len(id.Joining) == 0:
			ro.authority.identityChanged.Wait(ctx, nil)
		case stopped: // its last write stays the last, or it could not be promoted there
		case len(id.Leaving) > 0: // first: its name may be another disk's
			err = ro.leave(ctx)
		case len(id.Joining) > 0:
			err = ro.kind.join(ctx, id.Joining[0])
		}
		if err != nil && ctx.Err() == nil && time.Since(complained) > complainEvery {
			complained = time.Now()
			ro.log.Warn("cannot finish adding or removing a disk; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		_ = uptime.Sleep(ctx, settlePoll)
	}
}

// settlePoll is the pause before each step of a disk that joins or leaves.
const settlePoll = 100 * time.Millisecond

// confirm waits until everything up to an LSN is safe, and asks the secondary
// which disks it knows then.
func (ro *roster) confirm(ctx context.Context, upTo redoubt.LSN) error {
	for c := ro.secondary(); c == nil || c.Acked() < upTo; c = ro.secondary() {
		if uptime.Sleep(ctx, ackPoll) != nil {
			return ctx.Err()
		}
	}
	// A restored secondary is behind the cursor, and may yet receive a disk's join record again. A new
	// copy of that disk would erase it in the recovery points that follow.
	for {
		w, err := ro.contact.ask(ctx)
		if err != nil {
			return err
		}
		if ro.learn(w); w.Committed.LSN >= upTo {
			return nil
		}
		if err := uptime.Sleep(ctx, ro.cfg.PollInterval); err != nil {
			return err
		}
	}
}

// checkReverse refuses a stream of disks that are not here, and remembers them: one
// that the configuration names at the next start is taken for it.
func (ro *roster) checkReverse(disks []redoubt.Disk) error {
	id := ro.authority.identity()
	lacks := disksNotIn(disks, id.Disks)
	if len(lacks) == 0 {
		return nil
	}
	if !slices.Equal(lacks, id.Wanted) {
		if err := ro.authority.changeIdentity(func(id *identity) { id.Wanted = lacks }); err != nil {
			return err
		}
	}
	var names, steps []string
	for _, d := range lacks {
		names = append(names, "disk "+d.Name)
		if _, taken := id.disk(d.Name); taken {
			steps = append(steps, fmt.Sprintf("this host uses that name for a different disk, which was not part of the failover; remove that disk first: redoubt disk remove %s %s", ro.cfg.Name, d.Name))
		}
		steps = append(steps, fmt.Sprintf(ro.addDiskHint, d.Name, d.Size))
	}
	steps = append(steps, ro.afterAddHints...)
	return &redoubt.Error{Op: "start reverse replication of group", Object: string(ro.cfg.Name),
		Err:  obstacle("the failover's recovery point has %s, which this host does not have", strings.Join(names, " and ")),
		Hint: fmt.Sprintf("on %s: %s. The content of an added image will be overwritten", ro.host.Name, strings.Join(steps, "; "))}
}

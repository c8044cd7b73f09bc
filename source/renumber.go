package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// Records name disks by number. A reinstalled host numbers its disks in the order of its
// configuration, and a restored host may give a new disk a number that is already taken.
// Replication would then write to the wrong disk, so it is refused, and group.json notes the
// right numbers. They take effect when the group is next opened: the journal is applied under
// the old numbers and then replaced by an empty one, so that the disks are compared in full.

// renumberFile, in the group's folder, confirms that a fenced host may delete a journal that
// holds writes, which could otherwise be saved as a branch.
const renumberFile = "renumber"

// errRenumber ends the opening of a group that is to be renumbered and opened again.
var errRenumber = errors.New("the group must be reopened to change its internal disk numbers to those of the secondary site")

// renumbering returns new numbers for the disks that need them, by name. there are the disks
// at the secondary, where no number from next on was ever used. If byName is set, this host's
// numbers may be its own invention, and a disk is the one of the same name there.
func (id identity) renumbering(there []redoubt.Disk, next redoubt.DiskID, byName bool) map[string]redoubt.DiskID {
	for _, d := range slices.Concat(there, id.Disks) {
		next = max(next, id.Next, d.ID+1)
	}
	numbers := map[string]redoubt.DiskID{}
	for _, d := range id.Disks {
		namesake := slices.IndexFunc(there, func(k redoubt.Disk) bool { return k.Name == d.Name })
		switch {
		case namesake >= 0 && there[namesake].ID == d.ID:
		case namesake >= 0 && byName && !slices.Contains(diskIDs(id.Gone), there[namesake].ID):
			numbers[d.Name] = there[namesake].ID
		case slices.Contains(diskIDs(there), d.ID):
			numbers[d.Name] = next
			next++
		}
	}
	return numbers
}

// checkNumbers returns an error if disks must be renumbered to match the secondary, and notes
// their new numbers for the next start.
func (ro *roster) checkNumbers(there []redoubt.Disk, next redoubt.DiskID) error {
	if len(there) == 0 {
		return nil
	}
	role := ro.authority.Role()
	numbers := ro.authority.identity().renumbering(there, next, role.Unrelated)
	if !maps.Equal(numbers, ro.newNumbers()) {
		if err := ro.authority.changeIdentity(func(id *identity) { id.Renumber, id.RenumberIn = numbers, role.Epoch }); err != nil {
			return err
		}
	}
	if len(numbers) > 0 {
		return ro.renumberError()
	}
	return nil
}

// newNumbers returns the numbers that disks get at the next start. They lapse when the host
// begins another epoch: its journal is needed again then.
func (ro *roster) newNumbers() map[string]redoubt.DiskID {
	if now := ro.authority.snapshot(); now.id.RenumberIn == now.role.Epoch {
		return now.id.Renumber
	}
	return nil
}

func (ro *roster) renumberError() error {
	hint := "restart or reload redoubtd on " + ro.host.Name + ", which renumbers the disks; their clients must then connect again"
	if ro.keepsOnlyCopy() {
		hint = fmt.Sprintf("the disks on %s hold writes that the secondary site may lack and that cannot be saved as a branch. Copy the data that you need from the disks, then run on that host: %s, and restart or reload redoubtd",
			ro.host.Name, touch(filepath.Join(ro.folder(), renumberFile)))
	}
	names := slices.Sorted(maps.Keys(ro.newNumbers()))
	return &redoubt.Error{Op: "identify this host's disks at the secondary site for group", Object: string(ro.cfg.Name), Err: obstacle("the secondary site and this host use different internal disk numbers for %s", strings.Join(names, ", ")), Hint: hint}
}

// keepsOnlyCopy reports whether the journal may know of writes that reverse replication would
// overwrite, and no operator has confirmed their loss.
func (ro *roster) keepsOnlyCopy() bool {
	if _, err := os.Stat(filepath.Join(ro.folder(), renumberFile)); err == nil || ro.authority.Role().Mode == ModeWriter {
		return false
	}
	written, err := ro.journal.Owed(0)
	return err != nil || len(written) > 0
}

// prepareRenumbering returns errRenumber, once the images have all that the journal has, if
// the disks are to be renumbered now.
func (g *Group) prepareRenumbering() error {
	if len(g.roster.newNumbers()) == 0 || g.roster.keepsOnlyCopy() {
		return nil
	}
	if err := g.disks.Drain(context.Background()); err != nil {
		return err
	}
	return errRenumber
}

// renumber deletes the journal of a closed group and gives the disks their new numbers. After
// a crash the group opens with the old numbers, and the steps are repeated.
func (o *opening) renumber() error {
	// An empty ID says that a new journal is being made. A new journal starts in epoch 1.
	if err := o.authority.changeIdentity(func(id *identity) { id.Journal.ID, id.RenumberIn = "", 1 }); err != nil {
		return err
	}
	if err := journal.Remove(o.journalDir()); err != nil {
		return err
	}
	o.log.Warn("renumbering the disks to match the secondary site, and creating a new journal", "numbers", o.authority.identity().Renumber)
	if err := o.authority.changeIdentity((*identity).renumber); err != nil {
		return err
	}
	return o.useUp(renumberFile)
}

func (id *identity) renumber() {
	old := *id
	id.Disks, id.Images, id.Joining, id.Foreign, id.Wanted = nil, map[redoubt.DiskID]imageMark{}, nil, nil, nil
	id.Renumber, id.RenumberIn = nil, 0
	for _, d := range old.Disks {
		was := d.ID
		if n, ok := old.Renumber[d.Name]; ok {
			d.ID = n
		}
		if m, ok := old.Images[was]; ok {
			id.Images[d.ID] = m
		}
		if old.joins(was) {
			id.Joining = append(id.Joining, d.ID)
		}
		id.Disks, id.Next = append(id.Disks, d), max(id.Next, d.ID+1)
	}
	slices.SortFunc(id.Disks, func(a, b redoubt.Disk) int { return int(a.ID) - int(b.ID) })
}

package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// journalMark is what group.json knows of the group's journal, so that a journal that
// was there is missed when it is gone, and not created again in its place.
type journalMark struct {
	// ID is the journal's; empty while a new one is being made.
	ID string `json:"id,omitempty"`
	// Start counts the starts of the group, whatever journal it had. The journal's
	// state, and the disks' traces, have it too: the number in the journal is never less
	// than the others, unless it is an older one.
	Start uint64 `json:"start"`
}

const (
	// startKey is where the journal's state has the number of its last start.
	startKey = "start"
	// withoutFile, in the group's folder, is an operator's word that the group
	// begins a new journal, once.
	withoutFile = "without-journal"
)

// recall compares the journal with what group.json and the disks know of it, and
// refuses to go on when it is gone, another one, or an older one. It returns the
// number of this start, and what group.json shall say until it is noted. Nothing is
// changed.
func (o *opening) recall() (start uint64, until journalMark, err error) {
	dir, id, known := o.folder(), &o.id, o.known
	at, was := o.journalDir(), id.Journal
	there, number, err := lastStart(at)
	missing := errors.Is(err, redoubt.ErrNotFound)
	if err != nil && !missing {
		return 0, was, err
	}
	word := filepath.Join(dir, withoutFile)
	_, err = os.Stat(word)
	told := err == nil || o.cfg.Adopted && !known
	seemsNew := !known && !told
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, was, err
	}
	refuse := func(what string, cause error, hint string) (uint64, journalMark, error) {
		return 0, was, &redoubt.Error{Op: "open journal", Object: at, Err: fmt.Errorf("%s: %w", what, cause),
			Hint: hint + "To continue with a new journal, and lose the writes that had not reached the disks, run " + touch(word)}
	}
	const other = "check that the right file system is mounted at the journal's path. An outdated journal would overwrite newer data on the disks, so empty the journal directory (move its contents elsewhere) before you start a new journal. "
	away := "check that data_dir (" + o.host.DataDir + ") is the right directory and is mounted. "
	_, err = os.Stat(filepath.Join(dir, newDiskFile))
	marks, err := o.readTraces(err == nil)
	if err != nil {
		return 0, was, err
	}
	newest := was.Start
	for _, m := range marks {
		if known && !id.settled(m.disk) {
			continue // it tells the starts of the group that it came from
		}
		newest = max(newest, m.Start)
		if seemsNew && m.Store != o.store {
			return refuse("disk "+m.disk+" was protected using a different data_dir", redoubt.ErrNotFound, away)
		}
	}
	if missing && seemsNew && len(marks) == 0 {
		if why := o.forgotten(dir, at); why != "" {
			return refuse("there is no journal, and "+why, redoubt.ErrNotFound, away)
		}
	}
	if o.cfg.Begun && seemsNew {
		return refuse("this host has served the group before, but its "+identityFile+" is missing", redoubt.ErrNotFound, away)
	}
	start = max(newest, number) + 1
	making := !known || was.ID == "" && was.Start > 0 // a crash came before it was noted
	switch {
	case missing && (making || told), missing && o.cfg.Server:
		return start, journalMark{Start: start}, nil
	case missing:
		return refuse("the group's journal is missing", redoubt.ErrNotFound, "check that the journal's file system is mounted. ")
	case was.ID != "" && was.ID != there:
		return refuse("the directory holds a different journal than the group's", redoubt.ErrState, other)
	case number < newest && !(making && number == 0):
		return refuse(fmt.Sprintf("the journal is older than the disks: according to the journal, redoubtd has started the group %d times, but the actual count is %d", number, newest), redoubt.ErrState, other)
	}
	if !known {
		was = journalMark{ID: there, Start: number}
	}
	return start, was, nil
}

// touch is how an operator makes a word; before the group's first start its folder is
// not there.
func touch(word string) string {
	dir := filepath.Dir(word)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return "mkdir -p " + shell.Word(dir) + " && touch " + shell.Word(word)
	}
	return "touch " + shell.Word(word)
}

// lastStart returns the ID of the journal in a folder, and the number of its last
// start; 0 if it has none.
func lastStart(dir string) (id string, number uint64, err error) {
	id, b, err := journal.ReadState(dir, startKey)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &number)
	}
	return id, number, err
}

// noteStart makes known, from the inside to the outside, which journal the group
// has and how often it was started. It comes before the first write.
func (o *opening) noteStart(start uint64) error {
	if err := o.putState(startKey, start); err != nil {
		return err
	}
	why := whyBarred(o.authority.Role(), o.authority.lastStop())
	err := o.authority.changeIdentity(func(id *identity) {
		id.Journal, id.Barred = journalMark{ID: o.journal.ID(), Start: start}, why
	})
	if err != nil {
		return err
	}
	o.leaveTraces(o.cfg.Disks, o.store, start)
	return o.useUp(withoutFile, newDiskFile)
}

// useUp removes words of an operator that are good for one start.
func (o *opening) useUp(words ...string) error {
	dir := o.folder()
	for _, name := range words {
		word := filepath.Join(dir, name)
		err := os.Remove(word)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = vfs.OS.SyncDir(dir)
		}
		if err != nil {
			return err
		}
		o.log.Warn("removed the file that an operator created to override a startup check; it is valid for one start only", "file", word)
	}
	return nil
}

// forgotten returns what speaks for a journal that this host does not find, of a group
// that neither its data_dir nor its disks know; empty: the group is new. dir is the
// group's folder, at is that of its journal.
func (o *opening) forgotten(dir, at string) string {
	if m := o.host.unmounted(dir, at); m != "" {
		return "the directory " + m + ", which is not mounted, is listed as a mount point in " + o.host.Fstab
	}
	bare := slices.ContainsFunc(withImages(o.cfg.Disks), func(d DiskConfig) bool { // an image file would have a trace
		m, _, err := markImage(d.Path)
		return err == nil && m.Inode == 0
	})
	if bare && o.storedThere() {
		return "there should be one, because the secondary site has writes that this host replicated for the group earlier"
	}
	return ""
}

// storedThere asks the secondary whether it has anything of the group from this host.
// One that does not answer stops no first installation.
func (o *opening) storedThere() bool {
	if o.host.Dial == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	h := ship.Hello{Group: o.cfg.Name, Source: o.host.Name} // see ship.Hello.Inquires
	err := o.contact.anyTarget(ctx, h, func(addr string, w ship.Welcome) error {
		if w.UUID != "" && w.Committed.LSN > 0 {
			return nil
		}
		return fmt.Errorf("the node at %s has no data of the group: %w", addr, redoubt.ErrNotFound)
	})
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) && !errors.Is(err, redoubt.ErrExists) {
		o.log.Warn("creating a new journal for the group, although no node could be reached to check whether the group had one before", "err", err)
	}
	return err == nil
}

// explainCorruptJournal adds the way out to an error from opening or replaying a corrupt journal.
func (c *core) explainCorruptJournal(err error) error {
	if !errors.Is(err, redoubt.ErrCorrupt) {
		return err
	}
	return &redoubt.Error{Op: "open group", Object: string(c.cfg.Name), Err: err, Hint: redoubt.Hint(err) +
		". To continue without the journal, and lose the writes that had not reached the disks, move " + c.journalDir() + " elsewhere, then run " + touch(filepath.Join(c.folder(), withoutFile))}
}

package source

// A journal that was restored from a copy must not replay its writes over newer ones. No comparison
// would find that, because the secondary site gets the same writes. An image's trace normally shows
// which of the two is newer. But a copy of the image may lack it, and some file systems cannot store
// it, so each group also keeps a spare trace outside data_dir.

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// checkJournalAge compares the journal, whose last start was lastStart, with the trace of an image. It
// fails if the journal has writes to replay, and the image may have later ones. Otherwise it records
// whether the journal lacks acknowledged writes.
func (in *interference) checkJournalAge(o *opening, image string, lastStart uint64) error {
	t := o.lastTrace(image)
	evidence, hint := "the image "+image+" was last used with another copy", "replaying this journal would overwrite newer data. Restore the current data_dir. "
	if t.Store != o.store {
		t = o.readSpareTrace()
		evidence = "this host has used the group later, and the age of the image " + image + " is unknown"
		hint = "replaying this journal may overwrite newer data. Restore the current data_dir. If the images are from the same backup as the journal, run rm " +
			shell.Word(o.spareTracePath()) + " instead. "
	}
	head, ownID := o.journal.Head(), in.recorded.StartIDs[t.Start]
	otherRun := t.StartID != 0 && ownID != 0 && ownID != t.StartID
	older := t.Start > lastStart || otherRun || t.after(head)
	end := redoubt.Position{Epoch: o.journal.Epoch(), LSN: head.LSN}
	switch {
	case t.Store != o.store:
	case older && o.journal.Applied() != head.LSN:
		return &redoubt.Error{Op: "open journal", Object: o.journalDir(),
			Err:  fmt.Errorf("the journal is an older copy: it ends at position %s, but %s: %w", head, evidence, redoubt.ErrState),
			Hint: hint + "To continue without this journal, move the contents of its directory elsewhere, and then run " + touch(filepath.Join(o.folder(), withoutFile))}
	case t.after(end):
		return in.verify.change(func(s *verifyState) {
			if s.OlderJournal == (olderJournal{}) { // otherwise an earlier loss still awaits its warning
				s.OlderJournal.End = end
			}
			s.OlderJournal.Reached = redoubt.Position{Epoch: t.Epoch, LSN: t.Applied}
		})
	}
	return nil
}

// copiedTrace returns the trace that a file has inherited from its original, or the zero trace.
func copiedTrace(path string) (t trace) {
	b := make([]byte, traceMost)
	if n, err := unix.Getxattr(path, traceName, b); err != nil || json.Unmarshal(b[:n], &t) != nil || t.Version != traceVersion {
		return trace{}
	}
	return t
}

// spareTracePath is the trace of a device whose name is the group's folder.
func (c *core) spareTracePath() string { return c.host.deviceTrace(c.folder()) }

// readSpareTrace returns the zero trace if none can be read.
func (c *core) readSpareTrace() trace {
	if c.host.DeviceTraces == "" {
		return trace{}
	}
	b, _ := os.ReadFile(c.spareTracePath()) // nothing is no trace
	if t, ok := parseTrace(b, 0); ok {
		return t
	}
	return trace{}
}

// leaveSpareTrace records this start, and a position that the journal has reached.
func (in *interference) leaveSpareTrace(at redoubt.Position) {
	t := trace{Version: traceVersion, Device: in.folder(), Store: in.store, Start: in.start, StartID: in.startID, Epoch: at.Epoch, Applied: at.LSN}
	if !in.watchesDisks || t == in.spare {
		return
	}
	in.spare = t
	if err := in.host.writeDeviceTrace(t); err != nil && in.lacksTraces() {
		in.complain("cannot record the journal's position outside data_dir; redoubtd may not detect a data_dir that is restored from a backup", "err", err)
	}
}

// lacksTraces reports whether an image could not be given a trace at this start.
func (in *interference) lacksTraces() bool {
	for _, image := range in.recorded.Images {
		if image.Trace == 0 {
			return true
		}
	}
	return false
}

// lastTrace returns the trace of an image, or of the file that it was copied from.
func (o *opening) lastTrace(image string) trace {
	if t := o.traceAt(image, o.store); t.Store != "" {
		return t
	}
	return copiedTrace(image)
}

// olderJournal says that the journal ended at End, although an image's trace had reached a later position.
type olderJournal struct {
	End     redoubt.Position `json:"end"`
	Reached redoubt.Position `json:"reached"`
}

// journalIsOlder reports whether checkJournalAge has recorded a loss that nobody was told of.
func (c *core) journalIsOlder() bool {
	s, _, err := loadState[verifyState](c, verifyStateKey)
	return err != nil || s.OlderJournal != olderJournal{}
}

// warnOfOlderJournal reports damage if the host goes on writing from such a journal. The next
// recovery points lack those writes, and no comparison shows that after clients have overwritten them.
func (v *verifier) warnOfOlderJournal() error {
	v.mu.Lock()
	older := v.state.OlderJournal
	v.mu.Unlock()
	if older == (olderJournal{}) || !v.accepted() {
		return nil
	}
	switch role := v.authority.Role(); {
	case role.Mode == ModeWriter:
		cause := "the host continued from an older copy of its journal, which lacks the writes up to at least position " + older.Reached.String()
		if err := v.reportDamage(older.End, cause, v.allDisks()...); err != nil {
			return err
		}
	case role.Mode != ModeReplica || role.Epoch < older.Reached.Epoch:
		return nil // only the failback of a later replica compares the disks
	}
	return v.change(func(s *verifyState) { s.OlderJournal = olderJournal{} })
}

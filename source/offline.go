package source

import (
	"fmt"
	"maps"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// imageStateKey is where the journal's state has an imageState.
const imageStateKey = "image-state"

// imageState is how the group has left its images. It is written at each start, and again
// with the stamps at a clean close, so that the next start can tell what happened meanwhile.
type imageState struct {
	// Start is the start that wrote it. A version that does not know this key may have run since.
	Start  uint64                         `json:"start"`
	Closed bool                           `json:"closed,omitempty"`
	Images map[redoubt.DiskID]imageRecord `json:"images"`
	// StartIDs has the random IDs of the last keptStarts starts, by their numbers.
	StartIDs map[uint64]uint32 `json:"start_ids,omitempty"`
	PowerCuts
}

// PowerCuts counts the times that this host went down while a group was open, as in a power cut or a
// kernel crash. Each may have lost acknowledged writes that were not flushed.
type PowerCuts struct {
	Count int `json:"power_cuts,omitempty"`
	// Recent says that the last one ended the boot before Boot.
	Recent bool   `json:"recent_power_cut,omitempty"`
	Boot   string `json:"boot,omitempty"`
}

// powerCutsAt returns the count for the start that follows s.
func (s imageState) powerCutsAt(boot string) PowerCuts {
	switch {
	case s.Boot == boot:
		return s.PowerCuts
	case s.Boot == "" || s.Closed:
		return PowerCuts{Count: s.Count, Boot: boot}
	}
	return PowerCuts{Count: s.Count + 1, Recent: true, Boot: boot}
}

const keptStarts = 100

type imageRecord struct {
	// Trace is the start that the image's trace names; 0 if it has none.
	Trace uint64            `json:"trace,omitempty"`
	Stamp *imagewatch.Stamp `json:"stamp,omitempty"` // nil while the image is open, or if it was not at its path
	// Reached is the position in the image's trace. It is kept up to date while the images have the
	// only copy of dropped writes, because no comparison would then find a rollback.
	Reached redoubt.Position `json:"reached,omitzero"`
	// Detached says that the open image was not at its path when it was last inspected.
	Detached bool `json:"detached,omitempty"`
}

// newerThan reports whether the image once had a later trace than t.
func (r imageRecord) newerThan(t trace) bool {
	return t.Start < r.Trace || t.Start == r.Trace && redoubt.Position{Epoch: t.Epoch, LSN: t.Applied}.Compare(r.Reached) < 0
}

// leftItsPath reports whether the image was moved, deleted or replaced while the daemon ran.
func (r imageRecord) leftItsPath(closed bool) bool { return r.Detached || closed && r.Stamp == nil }

// open starts to watch the images, and reports what has happened to them since the group was
// last open. It comes before anything changes the images, their traces or their marks.
func (in *interference) open(o *opening) error {
	if in.cfg.Server { // its only image has the definition, which is generated, and traces would be writes to a protected disk
		return nil
	}
	state, noted, err := loadState[imageState](in.core, imageStateKey)
	if err != nil {
		return err
	}
	lastStart, _, err := loadState[uint64](in.core, startKey)
	if err != nil {
		return err
	}
	in.recorded = state
	current := state.Start == lastStart // otherwise a version that does not store it has run since
	unsure := noted && (!state.Closed || !current)
	for i, im := range o.images {
		if im == nil {
			continue
		}
		d := o.disks[i]
		if err := in.watch(d.ID, im); err != nil {
			return err
		}
		record, known := state.Images[d.ID]
		if lastStart == 0 || !known && !o.id.settled(d.Name) {
			continue // it is new to the journal
		}
		if err := in.checkJournalAge(o, im.Path(), lastStart); err != nil {
			return err
		}
		leftItsPath := known && current && record.leftItsPath(state.Closed)
		if !current {
			record.Stamp = nil
		}
		if !noted && in.traceAt(im.Path(), o.store).Start > 0 {
			record.Trace = lastStart // earlier versions have left a trace at each start too
		}
		stamp, err := blockdev.StampOf(im.Path())
		if err != nil {
			return err
		}
		cause, err := o.offlineChange(d.ID, im.Path(), record, stamp)
		switch {
		case err != nil:
		case cause != "":
			err = in.verify.report(in.offlineEvent(leftItsPath), "image "+im.Path()+" "+cause, d.ID)
		case noted && !state.Closed:
			err = in.verify.report(trust.StoppedUncleanly, "redoubtd did not stop cleanly", d.ID)
		case known && (record.Stamp == nil || *record.Stamp != stamp):
			unsure = true // only the ctime has changed, or a device's counter has restarted
		}
		if err != nil {
			return err
		}
	}
	if err := in.recallDoubts(); err != nil {
		return err
	}
	if unsure {
		return in.verify.hurry()
	}
	return nil
}

// offlineEvent classifies a change that is found at the start. It may come from a restore of the
// whole host, unless the journal is already abandoned or the image left its path while the daemon ran.
func (in *interference) offlineEvent(leftItsPath bool) trust.Event {
	if _, abandoned := in.abandonedAfter(); abandoned || leftItsPath {
		return trust.ObservedChange
	}
	return trust.SuspectedChange
}

// offlineChange describes the evidence that an image does not hold what the journal wrote
// to it, to follow the image's name. It returns "" if there is none.
func (o *opening) offlineChange(id redoubt.DiskID, path string, before imageRecord, stamp imagewatch.Stamp) (string, error) {
	mark, _, err := markImage(path)
	if err != nil {
		return "", err
	}
	oldMark, marked := o.id.Images[id]
	t, head := o.traceAt(path, o.store), o.journal.Head()
	switch {
	case marked && !oldMark.leadsTo(path, mark):
		return "was replaced by another file or device", nil
	case before.newerThan(t) && mark.Inode != 0:
		return "was rolled back to an earlier state", nil
	case t.after(head):
		return fmt.Sprintf("has writes up to position %d:%d, but the journal ends at position %s: data_dir was restored from an earlier copy", t.Epoch, t.Applied, head), nil
	case before.Stamp != nil && stamp.WrittenSince(*before.Stamp):
		return "was modified while redoubtd was stopped", nil
	case !t.explains(stamp.Modified, head, o.journal.HeadTime()):
		return "was modified after redoubtd crashed", nil
	}
	return "", nil
}

// begin records that the images are in use. It follows noteStart and precedes the first write.
func (in *interference) begin(store string, start uint64) error {
	ids := map[uint64]uint32{start: in.startID}
	for n, id := range in.recorded.StartIDs {
		if n < start && n+keptStarts > start {
			ids[n] = id
		}
	}
	in.powerCuts = in.recorded.powerCutsAt(sysfs.BootID())
	in.recorded = imageState{Start: start, StartIDs: ids, PowerCuts: in.powerCuts, Images: map[redoubt.DiskID]imageRecord{}}
	for id, im := range in.watched() {
		in.recorded.Images[id] = imageRecord{Trace: in.traceAt(im.Path(), store).Start}
	}
	if err := in.putState(imageStateKey, in.recorded); err != nil {
		return err
	}
	in.store, in.start = store, start
	in.leaveSpareTrace(redoubt.Position{})
	return nil
}

// recordTrace stores the position of a trace that was just synced, if the image has it.
func (in *interference) recordTrace(id redoubt.DiskID, path string, at redoubt.Position) {
	if t := in.traceAt(path, in.store); in.start == 0 || t.Start != in.start || t.Applied != at.LSN {
		return
	}
	in.recorded.Images[id] = imageRecord{Trace: in.start, Reached: at}
	if err := in.putState(imageStateKey, in.recorded); err != nil {
		in.complain("cannot record how far the images have been written", "err", err)
	}
}

// recordDetached stores whether an image has left its path, so that this is known after a crash.
func (in *interference) recordDetached(id redoubt.DiskID, detached bool) error {
	record := in.recorded.Images[id]
	if in.start == 0 || record.Detached == detached {
		return nil
	}
	next := in.recorded
	next.Images, record.Detached = maps.Clone(next.Images), detached
	next.Images[id] = record
	if err := in.putState(imageStateKey, next); err != nil {
		return err
	}
	in.recorded = next
	return nil
}

// noteProgress writes the journal's durable position and each image's mtime to the images' traces, so
// that an older copy of the journal and a changed image are recognised after a crash too. Only a writer
// does: a replica's position can go back.
func (in *interference) noteProgress() {
	in.inspecting.Lock()
	defer in.inspecting.Unlock()
	at := redoubt.Position{Epoch: in.journal.Epoch(), LSN: in.journal.Durable()}
	detached := in.journalDetached.Load()
	if detached {
		at.LSN++ // a copy that has taken the journal's place will lack the next write
	}
	if in.authority.Role().Mode != ModeWriter || at.Epoch != in.journal.Epoch() {
		return
	}
	if detached || in.lacksTraces() { // otherwise a sync for each group every few seconds is not worth it
		in.leaveSpareTrace(at)
	}
	_, dropped := in.custody.Gap()
	images := in.watched()
	for _, d := range in.authority.identity().Disks {
		im := images[d.ID]
		if im == nil || im.last.Detached {
			continue
		}
		t := trace{Store: in.store, Start: in.start, Epoch: at.Epoch, Applied: at.LSN, Modified: im.last.Modified, unsynced: !detached && !dropped}
		if t.Idle = t.Modified != 0 && im.written == at.LSN; t != im.noted {
			im.noted = t
			in.leaveTrace(DiskConfig{Name: d.Name, Path: im.Path()}, t)
			if dropped && !detached {
				in.recordTrace(d.ID, im.Path(), at)
			}
		}
	}
}

// close records a clean close. The images are closed, and hold all that the journal has.
func (in *interference) close() error {
	if in.start == 0 {
		return nil
	}
	if err := in.inspect(); err != nil {
		return err
	}
	state := imageState{Start: in.start, StartIDs: in.recorded.StartIDs, PowerCuts: in.powerCuts, Closed: true, Images: map[redoubt.DiskID]imageRecord{}}
	images := in.watched()
	for _, d := range in.authority.identity().Disks {
		im := images[d.ID]
		if im == nil {
			continue
		}
		var record imageRecord
		if !im.last.Detached {
			record = in.seal(DiskConfig{Name: d.Name, Path: im.Path()})
		}
		state.Images[d.ID] = record
	}
	in.leaveSpareTrace(redoubt.Position{Epoch: in.journal.Head().Epoch, LSN: in.journal.Applied()})
	in.start = 0
	return in.putState(imageStateKey, state)
}

// seal notes in the image's trace how far the journal was applied, and then takes its stamp.
func (in *interference) seal(d DiskConfig) imageRecord {
	in.leaveTrace(d, trace{Store: in.store, Start: in.start, Epoch: in.journal.Head().Epoch, Applied: in.journal.Applied()})
	record := imageRecord{Trace: in.traceAt(d.Path, in.store).Start}
	if stamp, err := blockdev.StampOf(d.Path); err == nil {
		record.Stamp = &stamp
	}
	return record
}

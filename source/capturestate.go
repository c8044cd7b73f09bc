package source

// The capturer's durable state is the ID of a cut, and the work that the cut has left. A daemon that
// starts continues from it, and so does the next host of a VM that has moved. The journal may also have
// parts of later cuts. Those are read again, because the machine reports all changes since the saved
// cut, and a scan continues as a comparison.

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

const (
	captureKey = "capture"
	// maxSavedPending limits the bytes that list the pending blocks, so that the state fits into the
	// journal's metadata and into the site's record of a VM.
	maxSavedPending = 24 << 10
)

// captureState is the capturer's durable state. At most one of Cut and Unfinished is set.
type captureState struct {
	Epoch      redoubt.Epoch  `json:"epoch"`
	Cut        string         `json:"cut,omitempty"` // that has left no work
	Unfinished *unfinishedCut `json:"unfinished,omitempty"`
	LSN        redoubt.LSN    `json:"lsn,omitempty"` // the journal's head after that cut
	// Stored is CaptureStatus.NewestStored when the rest last changed, or the capturer stopped.
	Stored time.Time `json:"stored,omitzero"`
}

// unfinishedCut is a cut that has left work. A disk that it lacks is compared from the start.
type unfinishedCut struct {
	Cut   string               `json:"cut"`
	Disks map[string]savedWork `json:"disks"`
}

type savedWork struct {
	Next    uint64 `json:"next"`
	Pending []byte `json:"pending"`
}

// savePoint makes the last cut the one to continue from after a crash, if it has left no work.
func (c *capturer) savePoint() error {
	if !c.idle() || c.saved.Epoch == c.epoch && c.saved.Cut == c.since {
		return nil
	}
	return c.store(captureState{Cut: c.since})
}

// saveUnfinished is savePoint for a cut that has left work. With too many pending blocks, the
// earlier state stays.
func (c *capturer) saveUnfinished() error {
	if c.idle() || c.since == "" {
		return nil
	}
	left, size := &unfinishedCut{Cut: c.since, Disks: map[string]savedWork{}}, 0
	for _, w := range c.work {
		if w.absent || w.outgrown || w.scan == scanClear {
			continue
		}
		pending, err := w.MarshalPending()
		if size += len(pending); err != nil || size > maxSavedPending {
			return err
		}
		left.Disks[w.Disk.Name] = savedWork{w.Next, pending}
	}
	return c.store(captureState{Unfinished: left})
}

// forgetSaved has the disks compared if the daemon stops before the next cut is saved.
func (c *capturer) forgetSaved() error {
	if c.saved.Epoch == c.epoch && c.saved.Cut == "" && c.saved.Unfinished == nil {
		return nil
	}
	return c.put(captureState{})
}

// store saves s once the journal's records so far are durable.
func (c *capturer) store(s captureState) error {
	s.LSN = c.journal.Head().LSN
	if err := c.flush(s.LSN); err != nil {
		return err
	}
	crashpoint.Here("source.capture.durable")
	return c.put(s)
}

func (c *capturer) put(s captureState) error {
	s.Epoch, s.Stored = c.epoch, c.status().NewestStored
	err := c.putState(captureKey, s)
	if err == nil {
		c.saved = s
	}
	return err
}

// beginEpoch sets the work up after a start of the daemon, or in a new epoch.
func (c *capturer) beginEpoch(epoch redoubt.Epoch, id identity) (err error) {
	if c.saved, _, err = loadState[captureState](c.core, captureKey); err != nil {
		return err
	}
	from, scan := c.saved, scanCompare
	if copied := c.copy.snapshot(); from.Epoch != epoch {
		if from, err = c.inheritProgress(epoch, copied.Resync); err != nil {
			return err
		}
		if !copied.Done && copied.Resync == nil {
			scan = scanClear
		}
	}
	since, work := from.Cut, map[redoubt.DiskID]*diskWork{}
	if from.Unfinished != nil {
		since = from.Unfinished.Cut
	}
	var backlog capture.Backlog
	if since == "" {
		if backlog, since, err = c.backlogAfterReboot(epoch); err != nil {
			return err
		}
	}
	for _, d := range id.Disks {
		w := c.newWork(d, scan)
		switch {
		case id.joins(d.ID):
			w.scan = scanCompare // which finds out whether the secondary site has it
		case from.Epoch != epoch && !c.owns(d.Name): // each host has its own image of the definition
		case backlog.Disks[d.Name].Size == d.Size:
			w.Resume(backlog.Disks[d.Name])
		case from.Cut != "":
			w.Next = d.Size
		case from.Unfinished != nil:
			if left, ok := from.Unfinished.Disks[d.Name]; ok && w.UnmarshalPending(left.Pending) == nil {
				w.Next = min(left.Next, d.Size)
			}
		}
		if work[d.ID] = w; w.Unscanned() == 0 {
			w.scan = noScan
		} else if since != "" && c.owns(d.Name) { // otherwise the first cut reports it
			err = errors.Join(err, c.verify.reportFullRead(d.ID, "the disk was being read in full"))
		}
		if w.scan == scanCompare && c.owns(d.Name) {
			c.log.Info("the changed blocks are not known, so the disk is compared with the secondary site", "disk", d.Name)
		}
	}
	if err == nil {
		c.epoch, c.since, c.scanned, c.work = epoch, since, [2]redoubt.LSN{}, work
	}
	return err
}

// captureProgress is what the next host of a VM needs to continue without reading the disks.
type captureProgress struct {
	captureState
	// The times of the last verification that read all data, as in verifyState. They are zero if another one is due.
	VerifyBegan    int64 `json:"verify_began,omitempty"`
	VerifyFinished int64 `json:"verify_finished,omitempty"`
}

// CaptureProgress returns the value for Config.CaptureProgress on the next host of a captured VM, or nil. It is of
// no use while sending is true, because the secondary site does not have the last cut yet.
func (g *Group) CaptureProgress() (value json.RawMessage, sending bool) {
	s, _, err := loadState[captureState](g.core, captureKey)
	id := g.authority.identity()
	replicates := g.contact.stream().Connected && g.contact.heard().lost == ""
	if current := err == nil && s.Epoch == g.journal.Epoch() && s.LSN > 0; !current || !replicates || len(id.Joining) > 0 {
		return nil, false
	}
	h, v := captureProgress{captureState: s}, g.verify
	v.mu.Lock()
	if !v.state.needsQuickPass() && !differs(v.st.Last) && len(v.state.Trust.Disks) == 0 {
		h.VerifyBegan, h.VerifyFinished = v.state.FullSince.Began, v.state.FullFinished
	}
	v.mu.Unlock()
	value, _ = json.Marshal(h) // plain structs always encode
	return value, g.shipped() < s.LSN
}

// inheritProgress returns the state of the VM's previous host, if the epoch continues that host's and
// begins after its last saved cut. Otherwise it returns an empty one.
func (c *capturer) inheritProgress(epoch redoubt.Epoch, r *resyncState) (captureState, error) {
	var h captureProgress
	if r == nil || c.host.CaptureProgress == nil || json.Unmarshal(c.host.CaptureProgress(c.cfg.Name), &h) != nil {
		return captureState{}, nil
	}
	if follows := r.Epoch == epoch && h.Epoch+1 == epoch && r.Base.Epoch == h.Epoch; !follows || r.Base.LSN < h.LSN {
		return captureState{}, nil
	}
	// A scheduled pass begins again on each host, so one that is late must not wait for the schedule.
	every := c.settings().VerifyEvery
	if late := every > 0 && c.host.Now().Sub(time.Unix(0, h.VerifyFinished)) > every; late || h.VerifyFinished == 0 {
		return h.captureState, c.verify.discardSums()
	}
	return h.captureState, c.verify.change(func(s *verifyState) {
		s.Trusted = s.newGeneration(c.host.Now()) // this host may have sums from the VM's last stay
		s.Owed, s.FullSince.Began, s.FullFinished = false, h.VerifyBegan, h.VerifyFinished
	})
}

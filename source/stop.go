package source

import (
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

// stopped is the durable word of a writer that its clients are stopped for a
// planned failover. It outlives the process: only the catalog, or an operator
// by force, lets them write again. It is the journal's state stopKey.
type stopped struct {
	Job    uint64            `json:"job,omitempty"`
	Epoch  redoubt.Epoch     `json:"epoch,omitempty"`
	Held   bool              `json:"held,omitempty"`  // the clients are stopped
	Head   redoubt.LSN       `json:"head,omitempty"`  // the last write, for good
	At     int64             `json:"at,omitempty"`    // when they were stopped, Unix nanoseconds
	Limit  int64             `json:"limit,omitempty"` // nanoseconds until this side asks to cancel
	Sum    []byte            `json:"sum,omitempty"`
	Proof  []ship.DiskExtent `json:"proof,omitempty"`
	Forced uint64            `json:"forced,omitempty"` // the job that an operator overruled here

	Unflushed []string `json:"unflushed,omitempty"` // as in ship.JobReport
}

const stopKey = "stop"

// stopper stops the clients for a planned failover, and lets them go on.
type stopper struct {
	*core
	authority *authority
	contact   *contact
	bookmarks *bookmarks
	news      bell.Bell // rung when the secondary may ask for something

	mu     sync.Mutex
	frozen func() freeze.Report // thaws what was frozen for it; nil: nothing is; guarded by mu
}

// thaw lets go on what was frozen for a planned failover, if anything is.
func (sp *stopper) thaw() {
	sp.mu.Lock()
	thaw := sp.frozen
	sp.frozen = nil
	sp.mu.Unlock()
	if thaw == nil {
		return
	}
	if r := thaw(); r.Err != nil {
		sp.log.Error("cannot thaw all frozen file systems and applications", "err", r.Err, "hint", redoubt.Hint(r.Err))
	}
}

// stopClients stops the clients for good: the head is final, durable, and said to be so on disk.
// appendLast may add records once no client can. checkProof, unless nil, may amend or reject the proof.
func (sp *stopper) stopClients(o *ship.JobOrder, unflushed []string, appendLast func() error, checkProof func(*stopped) error) error {
	s := stopped{Job: o.ID, Epoch: sp.authority.Role().Epoch, Limit: o.Limit, Unflushed: unflushed}
	sp.authority.step.Lock()
	defer sp.authority.step.Unlock()
	if r := sp.authority.Role(); r.Mode != ModeWriter || r.Epoch != s.Epoch {
		return &redoubt.Error{Op: "stop writes to group", Object: string(sp.cfg.Name), Err: redoubt.ErrState, Hint: "this host is no longer the group's writer"}
	}
	s.At = sp.host.Now().UnixNano()
	sp.disks.SetReadOnly(sp.authority.stopError(s.Job))
	crashpoint.Here("source.stop.held")
	err := appendLast()
	if s.Held, s.Head = true, sp.journal.Head().LSN; err == nil {
		err = sp.flush(s.Head)
	}
	if err == nil {
		s.Proof, s.Sum, err = sp.proof(s.Head)
	}
	if err == nil && checkProof != nil {
		err = checkProof(&s)
	}
	if err == nil {
		err = sp.authority.keepStop(s)
	}
	if err != nil {
		sp.disks.SetReadOnly(sp.authority.mayWrite())
		return err
	}
	crashpoint.Here("source.stop.durable")
	sp.tenant().Changed()
	sp.log.Info("planned failover: the disks are now read-only", "job", s.Job, "head", s.Head, "limit", time.Duration(s.Limit))
	return nil
}

// proof lists what was written last and hashes it, as the disks have it now. It names
// only disks that the point at head has: the journal has records of removed ones too.
func (sp *stopper) proof(head redoubt.LSN) (xs []ship.DiskExtent, sum []byte, err error) {
	disks := sp.authority.identity().members()
	err = sp.despiteTrims(func() error {
		xs = nil
		return sp.journal.Replay(max(sp.journal.Tail(), head-min(head, ship.MaxProof-1)), func(w *redoubt.Write) error {
			there := slices.ContainsFunc(disks, func(d redoubt.Disk) bool { return d.ID == w.Disk })
			changesData := w.Kind == redoubt.KindWrite || w.Kind.Zeroes()
			if there && changesData && len(xs) < ship.MaxProof {
				e := w.Extent
				e.Len = min(e.Len, ship.MaxProofExtent)
				xs = append(xs, ship.DiskExtent{Disk: w.Disk, Extent: e})
			}
			return nil
		})
	})
	if err != nil {
		return nil, nil, err
	}
	sum, err = ship.HashExtents(xs, sp.disks.ReadCurrent)
	return xs, sum, err
}

// report says what the clients were stopped at, if they are.
func (sp *stopper) report() (*ship.JobReport, error) {
	s, ok := sp.authority.stopped()
	if !ok {
		return nil, &redoubt.Error{Op: "stop writes to group", Object: string(sp.cfg.Name), Err: redoubt.ErrState}
	}
	return &ship.JobReport{ID: s.Job, What: ship.JobStopped, Head: s.Head, Acked: sp.shipped(), Held: sp.heldFor(s), Down: int64(sp.downFor(s.Job)), Sum: s.Sum, Proof: s.Proof, Unflushed: s.Unflushed}, nil
}

func (sp *stopper) heldFor(s stopped) int64 { return max(0, sp.host.Now().UnixNano()-s.At) }

// resume lets the clients of the job's stop write again; forced says that an
// operator wants it, not the catalog.
func (sp *stopper) resume(job uint64, forced bool) error {
	if err := sp.release(job, forced); err != nil {
		return err
	}
	crashpoint.Here("source.resume.open")
	sp.tenant().Stay()
	sp.tenant().Changed()
	sp.thaw()
	return nil
}

func (sp *stopper) release(job uint64, forced bool) error {
	sp.authority.step.Lock()
	defer sp.authority.step.Unlock()
	s, ok := sp.authority.stopped()
	if !ok || s.Job != job {
		return &redoubt.Error{Op: "resume writes to group", Object: string(sp.cfg.Name), Err: redoubt.ErrState, Hint: "there is nothing to resume: the group's writes are not currently stopped by this planned failover job"}
	}
	n := stopped{Forced: s.Forced}
	if forced {
		n.Forced = job
	}
	if err := sp.authority.keepStop(n); err != nil {
		return err
	}
	crashpoint.Here("source.resume.durable")
	sp.disks.SetReadOnly(sp.authority.mayWrite())
	sp.log.Warn("the planned failover did not complete: the disks accept writes again", "job", job, "stopped_for", time.Duration(sp.heldFor(s)), "forced", forced)
	return nil
}

// force does Group.ForceResume.
func (sp *stopper) force() (job uint64, err error) {
	s, ok := sp.authority.stopped()
	if !ok {
		return 0, &redoubt.Error{Op: "force writes to resume on group", Object: string(sp.cfg.Name), Err: redoubt.ErrState, Hint: "no planned failover has stopped writes to this group"}
	}
	if err := sp.resume(s.Job, true); err != nil {
		return 0, err
	}
	sp.noteNews()
	return s.Job, nil
}

// Stopped says since when, and for which job, the clients are stopped.
type Stopped struct {
	Job   uint64
	Head  redoubt.LSN
	Since time.Time
	Limit time.Duration // after which this side asks to cancel
	Err   error         // why the secondary could not be asked; nil if it answered
	Hint  string
}

func (sp *stopper) status() *Stopped {
	s, ok := sp.authority.stopped()
	if !ok {
		return nil
	}
	asked := sp.contact.heard().askErr
	out := &Stopped{Job: s.Job, Head: s.Head, Since: time.Unix(0, s.At), Limit: time.Duration(s.Limit), Err: asked}
	if asked != nil {
		out.Hint = forceHint(sp.cfg.Name)
	}
	return out
}

package source

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// closeLag is how old the oldest write may be that the secondary does not
	// have, for the rest to be shipped while clients wait.
	closeLag = 150 * time.Millisecond
	// A link that does not get there within catchUpPatience is taken as it is,
	// up to closeLagMost.
	catchUpPatience = 2 * time.Second
	closeLagMost    = 500 * time.Millisecond
	// lookAgain is how often it is looked whether the lag has become so small,
	// tellEvery how often the secondary is told meanwhile.
	lookAgain = 20 * time.Millisecond
	tellEvery = time.Second
	// stopPoll is how often a stopped source asks what has become of the job.
	stopPoll = 200 * time.Millisecond
	// secondAgain is how often a host asks beside which another one speaks as it.
	secondAgain = time.Minute
	// verifyWait is how long a planned failover waits for the verification of disks in doubt.
	verifyWait = 30 * time.Second
	// warnEvery is how often the log says that no node can be asked.
	warnEvery = 10 * time.Second
)

// planned does at a writer what a planned failover asks of it. What the
// secondary wants stands in the Welcome of a probe; the answer travels with the
// next probe. So any node of the secondary will do, and nothing depends on a
// connection that stays.
type planned struct {
	*stopper
	handleNewerEpoch func(ship.Welcome) (changed bool)
	verify           *verifier
	report           *ship.JobReport // what the next probe says
	job              uint64          // that is being shipped for, and since when
	since            time.Time
	verifying        uint64 // the job that waits for a verification, and until when
	verifyUntil      time.Time
	leaving          uint64 // the job for which the tenant was asked to leave
	warned           time.Time
	again            *time.Timer // asks for news without a notice
}

// run follows orders until ctx is done.
func (p *planned) run(ctx context.Context) {
	p.again = time.AfterFunc(secondAgain, p.noteNews)
	p.again.Stop()
	defer p.again.Stop()
	defer p.kind.cancelLastRead()
	defer p.tenantGone.Store(false)
	for ctx.Err() == nil {
		if _, ok := p.authority.stopped(); !ok && p.report == nil {
			if !p.news.Wait(ctx, nil) {
				return
			}
		}
		_ = uptime.Sleep(ctx, p.round(ctx))
	}
}

// noteNews has the order looked at.
func (sp *stopper) noteNews() { sp.news.Ring() }

// round asks once and does what is asked. It returns how long to wait before
// the next question.
func (p *planned) round(ctx context.Context) time.Duration {
	w, err := p.contact.askOf(ctx, nil, p.report)
	if err != nil {
		p.unreachable(err)
		p.noteNews()
		return p.cfg.PollInterval
	}
	if p.report != nil && p.report.What == ship.JobStopped {
		crashpoint.Here("source.stop.told")
	}
	p.report = nil
	p.contact.keepWelcome(w)
	p.contact.keepAskError(nil)
	if w.Second != nil { // no notice tells that it is gone
		p.again.Reset(secondAgain)
	}
	switch {
	case w.Epoch > p.authority.Role().Epoch:
		p.handleNewerEpoch(w)
		return p.cfg.PollInterval
	case !w.Jobs: // The answer does not say whether a job is under way.
		p.noteNews()
		return p.cfg.PollInterval
	}
	return p.act(ctx, w.Job)
}

// unreachable says that a stopped source stays stopped because no node answers.
func (p *planned) unreachable(err error) {
	s, ok := p.authority.stopped()
	p.contact.keepAskError(err)
	if now := time.Now(); ok && now.Sub(p.warned) >= warnEvery {
		p.warned = now
		p.log.Warn("the disks stay read-only: cannot reach the secondary site to get the result of the planned failover", "job", s.Job,
			"stopped_for", time.Duration(p.heldFor(s)), "err", err, "hint", forceHint(p.cfg.Name))
	}
}

func forceHint(id redoubt.GroupID) string {
	return "restore the connection to the secondary site; only if you are sure that it has not taken over, run redoubt failover cancel " + string(id) + " --force on this host"
}

// act carries out an order; o is nil if there is none.
func (p *planned) act(ctx context.Context, o *ship.JobOrder) time.Duration {
	s, held := p.authority.stopped()
	if o == nil || o.Step == "resume" {
		p.tenant().Stay()
		p.tenantGone.Store(false)
		p.kind.cancelLastRead()
	}
	unverified := ""
	if o != nil && !held {
		unverified = p.unverified()
	}
	switch {
	case held && (o == nil || o.ID != s.Job):
		return p.resume(s)
	case o == nil:
		return 0
	case o.Step == "resume":
		return p.resumed(o.ID, "the host accepts writes")
	case p.authority.lastStop().Forced == o.ID:
		return p.refuse(o.ID, "an operator forced the host to accept writes again", "")
	case held && time.Duration(p.heldFor(s)) > time.Duration(s.Limit) && s.Limit > 0:
		return p.refuse(o.ID, "writes on the host were stopped for longer than "+time.Duration(s.Limit).String(),
			"the host accepts writes again; check which step the failover had reached, and try again with a longer --stop-limit")
	case !held && p.authority.identity().added() != "":
		return p.refuse(o.ID, "disk "+p.authority.identity().added()+" is still being added, so the secondary site does not have all of it", "wait until `redoubt status` shows that the disk has been copied, or remove the disk")
	case unverified != "":
		return p.refuse(o.ID, unverified, "redoubt verify "+string(p.cfg.Name)+" shows whether the sites differ, and how to fix that")
	case o.Step == "ship" && !p.admitted(o.ID):
		return p.admit(ctx, o)
	case o.Step == "ship":
		return p.catchUp(ctx, o)
	case o.Step == "quiesce":
		return p.stop(ctx, o, held)
	case !held:
		return p.refuse(o.ID, "the host has no record of having stopped writes for this planned failover", "start the failover again")
	}
	return stopPoll
}

// unverified returns why a planned failover might not arrive with what the disks hold, or "".
func (p *planned) unverified() string {
	if err := p.verify.inspect(); err != nil {
		return "the images cannot be inspected: " + err.Error()
	}
	switch st := p.verify.status(); {
	case st.Trust.State == trust.Damaged:
		return st.Suspicion + "; check the data, and then run redoubt verify --accept-damage"
	case st.Suspicion != "":
		return "the disks must be verified first: " + st.Suspicion
	case differs(st.Last):
		return fmt.Sprintf("%d blocks of 4 KiB differ between the sites", st.Last.Differing)
	}
	return ""
}

// admission is the last planned failover that found all disks trusted. A crash after that does not hold
// the job up, because a VM may already be shut down for it.
type admission struct {
	Job   uint64        `json:"job"`
	Epoch redoubt.Epoch `json:"epoch"`
}

const admissionKey = "admitted"

func (p *planned) admitted(job uint64) bool {
	last, _, _ := loadState[admission](p.core, admissionKey) // one that cannot be read is stored again
	return last == admission{job, p.journal.Epoch()} || p.host.DialCompare == nil
}

// admit lets a job begin once no disk is in doubt. Until then it has the disks verified ahead of the
// host's other groups, and reports the progress. Clients go on writing.
func (p *planned) admit(ctx context.Context, o *ship.JobOrder) time.Duration {
	job, st := o.ID, p.verify.status()
	if st.Trust.State == trust.Trusted {
		if err := p.putState(admissionKey, admission{job, p.journal.Epoch()}); err != nil {
			return p.refuse(job, "the host cannot record the planned failover: "+err.Error(), redoubt.Hint(err))
		}
		return p.catchUp(ctx, o)
	}
	why, hint := "the disks must be verified first: "+st.Trust.Cause, "run redoubt verify "+string(p.cfg.Name)+" --changed, which waits for that verification, and then try again; verify.rate limits its speed"
	if p.verifying != job {
		p.verifying, p.verifyUntil = job, time.Now().Add(verifyWait)
		if err := p.verify.prioritise(); err != nil {
			return p.refuse(job, why, cmp.Or(redoubt.Hint(err), err.Error())+"; "+hint)
		}
	}
	if time.Now().After(p.verifyUntil) {
		return p.refuse(job, why, hint)
	}
	for until := time.Now().Add(tellEvery); time.Now().Before(until) && p.verify.trust().Status() == st.Trust; {
		if uptime.Sleep(ctx, lookAgain) != nil {
			break
		}
	}
	p.report = &ship.JobReport{ID: job, What: ship.JobProgress, Acked: redoubt.LSN(st.Done * compare.LeafSize), Head: redoubt.LSN(st.All * compare.LeafSize),
		Hint: clip("the host is verifying its disks: " + st.Trust.Cause)}
	return 0
}

// refuse asks for the end of the job. It is said with the next probe, and again
// until the job is over.
func (p *planned) refuse(job uint64, why, hint string) time.Duration {
	p.log.Warn("this host is asking the secondary site to cancel the planned failover", "job", job, "why", why)
	p.report = &ship.JobReport{ID: job, What: ship.JobRefused, Why: clip(why), Hint: clip(hint)}
	return lookAgain
}

// resume goes on as if nothing had happened: the catalog says that the job is over.
func (p *planned) resume(s stopped) time.Duration {
	lasted := time.Duration(p.heldFor(s)).Round(time.Millisecond)
	if err := p.stopper.resume(s.Job, false); err != nil {
		p.log.Error("cannot resume writes after the planned failover was cancelled", "err", err)
		return stopPoll
	}
	return p.resumed(s.Job, "the host accepts writes again after "+lasted.String())
}

// resumed has the secondary told how the job ended here. It asks until it hears it.
func (p *planned) resumed(job uint64, note string) time.Duration {
	p.report = &ship.JobReport{ID: job, What: ship.JobResumed, Why: note}
	return 0
}

// catchUp waits until little is left to ship, and tells how far it is.
func (p *planned) catchUp(ctx context.Context, o *ship.JobOrder) time.Duration {
	if p.job != o.ID {
		p.job, p.since = o.ID, time.Now()
	}
	r := &ship.JobReport{ID: o.ID, What: ship.JobProgress}
	shuttingDown := false
	for until := time.Now().Add(tellEvery); time.Now().Before(until) && ctx.Err() == nil; {
		lag := closeLag
		if time.Since(p.since) > catchUpPatience {
			lag = closeLagMost
		}
		if p.leaving != o.ID {
			ready, err := p.kind.readAhead(ctx, o.ID)
			if err != nil {
				return p.refuse(o.ID, err.Error(), redoubt.Hint(err))
			}
			// A machine runs until the link has caught up; what its shutdown writes is shipped, too.
			if ready && p.closeBehind(lag) && p.kind.backlog().bytes() == 0 {
				p.leaving = o.ID
			}
		}
		if p.leaving == o.ID {
			gone, err := p.leave(o.ID)
			shuttingDown = !gone
			if gone && err == nil {
				gone, err = p.kind.readLastWrites(ctx, o.ID)
			}
			if err != nil {
				return p.refuse(o.ID, err.Error(), redoubt.Hint(err))
			}
			if gone && p.closeBehind(lag) {
				r.What = ship.JobReady
				break
			}
		}
		_ = uptime.Sleep(ctx, lookAgain)
	}
	r.Head, r.Acked = p.journal.Head().LSN, p.shipped()
	if shuttingDown && p.cfg.Server {
		r.Head, r.Acked, r.Hint = 0, 0, "the server is stopping its services"
	} else if shuttingDown {
		r.Head, r.Acked, r.Hint = 0, 0, "the host is waiting for the VM to shut down"
	} else if b := p.kind.backlog(); b.activity != "" && r.What == ship.JobProgress { // count the bytes of the disks instead
		size := p.verify.copy.size()
		r.Acked, r.Head, r.Hint = redoubt.LSN(size-min(size, b.bytes())), redoubt.LSN(size), clip(b.activity)
	}
	p.report = r
	return 0
}

func (sp *stopper) closeBehind(lag time.Duration) bool {
	st := sp.contact.stream()
	return st.Connected && (st.LagWrites == 0 || st.LagTime <= lag)
}

func (p *planned) stop(ctx context.Context, o *ship.JobOrder, held bool) time.Duration {
	var err error
	if held { // told before, and asked again
		p.report, err = p.stopper.report()
		if err == nil {
			return lookAgain
		}
	} else if gone, refusal := p.leave(o.ID); refusal != nil {
		err = refusal
	} else if !gone { // it was started again, or this daemon was
		p.noteNews()
		return stopPoll
	} else if p.report, err = p.kind.stop(ctx, o); err == nil {
		return 0
	}
	return p.refuse(o.ID, "the host cannot stop writes to the disks: "+err.Error(), redoubt.Hint(err))
}

// clip bounds a text for a report.
func clip(s string) string { return redoubt.Clip(s, 500) }

package home

import (
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/bell"
)

// silence is how long a planned failover may go without asking before the machine is started
// again, if its disks still take writes: then the secondary cannot have taken over.
const silence = 30 * time.Second

// Departure passes a planned failover's request to stop a machine to the goroutine that does it.
type Departure struct {
	due bell.Bell

	mu           sync.Mutex
	job          uint64
	began, heard time.Time
	gone         bool
	refusal      error
	unlimited    bool // see suspendLimit
}

// NewDeparture returns a Departure that rings due when a request begins or ends. It assumes that a
// failover from before the daemon's start may still be under way.
func NewDeparture(due bell.Bell, now time.Time) *Departure { return &Departure{due: due, heard: now} }

// Ask does source.Tenant.Leave. It fails with overdue if the machine is not gone within limit.
func (p *Departure) Ask(job uint64, now time.Time, limit time.Duration, overdue error) (gone bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job != job || now.Sub(p.heard) >= silence {
		p.job, p.began, p.gone, p.refusal = job, now, false, nil
		p.due.Ring()
	}
	p.heard = now
	if waiting := !p.gone && p.refusal == nil; waiting && !p.unlimited && now.Sub(p.began) > limit {
		p.refusal = overdue
	}
	return p.gone, p.refusal
}

// suspendLimit keeps the time until resume is called from counting towards the limit of Ask.
func (p *Departure) suspendLimit(now func() time.Time) (resume func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	from := now()
	p.unlimited = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.unlimited, p.began = false, p.began.Add(now().Sub(from))
	}
}

// Cancel does source.Tenant.Stay.
func (p *Departure) Cancel() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.heard.IsZero() {
		p.job, p.heard = 0, time.Time{}
		p.due.Ring()
	}
}

// UnderWay reports whether a failover may be under way; job is 0 if none has asked yet.
func (p *Departure) UnderWay(now time.Time) (job uint64, maybe bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.heard) >= silence {
		return 0, false
	}
	return p.job, true
}

// Answer sets the result of Ask for a job. A refusal is final.
func (p *Departure) Answer(job uint64, gone bool, refusal error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job == job && p.refusal == nil {
		p.gone, p.refusal = gone && refusal == nil, refusal
	}
}

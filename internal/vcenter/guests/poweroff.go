package guests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	// powerOffWait is a little less than the five seconds by which vCenter may delay a failover.
	powerOffWait = 4700 * time.Millisecond
	// powerOffLimit is how long the attempt may take. A login to a busy vCenter alone can take seconds.
	powerOffLimit = 45 * time.Second
)

// original is VM, but fails if another group now has its production on that VM.
func (s *Site) original(id redoubt.GroupID) (*Record, error) {
	r, err := s.VM(id)
	if r == nil {
		return nil, err
	}
	other, err := s.ProductionOn(r.VM, id)
	if other != "" {
		err = fmt.Errorf("VM %s now holds the production disks of group %s: %w", r.Path, other, redoubt.ErrState)
	}
	return r, err
}

// PowerOffOriginal powers off the VM of a server that has just failed over. It returns nil if the site
// knows no such VM, or if the failover is no longer waiting for its commit: from then on the VM may be
// running the rescue system, or be the server again.
//
// It makes one attempt, and waits for that for powerOffWait. The attempt ends after powerOffLimit, or when
// the failover is committed or cancelled, but not when ctx ends, because the failover has happened either way.
func (s *Site) PowerOffOriginal(ctx context.Context, id redoubt.GroupID, person string) *adminv1.PowerOff {
	c := s.Cluster.Catalog()
	uncommitted := func() bool {
		g, _ := c.Group(id)
		return g.State == catalog.StateFailoverCommitPending
	}
	r, err := s.original(id)
	if !uncommitted() || r == nil && err == nil {
		return nil
	} else if err != nil {
		return &adminv1.PowerOff{Outcome: states.PowerOffFailed, Text: "the old VM was not powered off, and may still be running: " + explain(err)}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), powerOffLimit)
	go func() {
		defer cancel()
		for changed := c.Changed(); ctx.Err() == nil && uncommitted(); changed = c.Changed() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	result := func(outcome, text string) *adminv1.PowerOff {
		return &adminv1.PowerOff{Outcome: outcome, Path: r.Path, Text: "the old VM " + r.Path + " " + text}
	}
	done := make(chan *adminv1.PowerOff, 1)
	go func() {
		defer cancel()
		switch changes, err := s.Client(id, person).PowerOff(ctx, r.VM); {
		case len(changes) > 0:
			done <- result(states.PoweredOff, "was powered off through vCenter")
		case err == nil:
			done <- result(states.AlreadyOff, "was already off")
		case errors.Is(err, vcenter.ErrUnreachable):
			done <- result(states.PowerOffNoAnswer, "may still be running, because vCenter could not be reached to power it off: "+explain(err))
		default:
			done <- result(states.PowerOffFailed, "was not powered off, and may still be running: "+explain(err))
		}
	}()
	select {
	case outcome := <-done:
		return outcome
	case <-time.After(powerOffWait):
		return result(states.PowerOffNoAnswer, "may still be running, because vCenter has not answered yet; to see the outcome in a minute, run `redoubt events --kind vcenter`")
	}
}

// explain returns the cause of an error and its hint as one text.
func explain(err error) string {
	_, cause := errtext.Split(err)
	if hint := redoubt.Hint(err); hint != "" {
		return cause.Error() + "; " + hint
	}
	return cause.Error()
}

// PredictPowerOff says what PowerOffOriginal would do, and whether the last refresh gives reason to expect
// that it fails. The text is empty if it would do nothing. It does not ask vCenter, because the checks
// that precede a failover must not wait for it.
func (s *Site) PredictPowerOff(id redoubt.GroupID) (text string, doubtful bool) {
	r, err := s.original(id)
	if err != nil {
		return "the old VM would not be powered off: " + explain(err), true
	} else if r == nil {
		return "", false
	}
	if reasons := append(s.Health(), s.matchHealth(id)...); len(reasons) > 0 {
		return "powering off the old VM " + r.Path + " would probably fail, because " + reasons[0].Text, true
	}
	return "the old VM " + r.Path + " would be powered off, if vCenter answers", false
}

package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// wantedLock returns the command that gives a group the lock that its policies ask for. Its Period
// is 0 if they ask for none.
func (d *documents) wantedLock(g *catalog.Group) catalog.SetLock {
	p := d.decide(g).By[policy.KeyRetentionLock]
	if p == nil {
		return catalog.SetLock{}
	}
	period, _ := timeline.ParseSpan(p.Values[policy.KeyRetentionLock]) // a later version wrote what cannot be parsed
	return catalog.SetLock{Group: g.ID, Period: period, By: "policy " + p.String()}
}

// lockIsDue reports whether the group's lock is shorter than its policies ask, and can be extended.
func (s *Store) lockIsDue(cmd catalog.SetLock) bool {
	c := s.o.Cluster.Catalog()
	if has, _ := c.Lock(cmd.Group); has.Period >= cmd.Period {
		return false
	}
	_, err := c.PreviewLock(cmd) // lockSetting reports the error
	return err == nil
}

// enforceLock sets or extends the group's lock as its policies ask.
func (s *Store) enforceLock(ctx context.Context, d *documents, g *catalog.Group) error {
	if !s.lockIsDue(d.wantedLock(g)) {
		return nil
	}
	// A lock cannot be shortened, so a node that lags must not act on an older policy. The lock
	// also waits for a change of the group's retention, from which its tiers are derived.
	d, err := s.newest(ctx)
	if err != nil {
		return err
	}
	r := s.retention(d, g)
	if cmd, err := s.lacking(g.ID); cmd != nil || err != nil || !r.next().equal(r.allotted) {
		return err
	}
	if cmd := d.wantedLock(g); s.lockIsDue(cmd) {
		_, err = s.o.Cluster.Propose(ctx, cmd)
	}
	return err
}

// lockSetting says how far the lock that the policy p asks for is in force.
func (s *Store) lockSetting(d *documents, g *catalog.Group, p *policy.Policy) policy.Setting {
	c, cmd := s.o.Cluster.Catalog(), d.wantedLock(g)
	has, _ := c.Lock(g.ID)
	x := policy.Setting{Key: policy.KeyRetentionLock, Policy: p, Wanted: p.Values[policy.KeyRetentionLock], InForce: timeline.FormatSpan(has.Period), State: policy.Applied}
	switch {
	case has.Period > cmd.Period:
		x.State, x.Note = policy.Deviation, "the group has a longer lock, and policies never shorten one"
	case has.Period < cmd.Period:
		x.State = policy.Pending
		_, err := c.PreviewLock(cmd)
		if e, ok := errors.AsType[*redoubt.Error](err); ok {
			x.State, x.Note = policy.Failed, e.Err.Error()
		}
	}
	return x
}

// AllowUnlock returns an error if a policy would lock the group again at once after a withdrawal.
func (s *Store) AllowUnlock(ctx context.Context, id redoubt.GroupID) error {
	d, err := s.newest(ctx)
	if err != nil {
		return err
	}
	g, err := s.group(string(id))
	if err != nil {
		return err
	}
	has, _ := s.o.Cluster.Catalog().Lock(id)
	if cmd := d.wantedLock(g); has.InGrace() && cmd.Period == has.Period && has.Firm < has.Period {
		return &redoubt.Error{Op: "withdraw the retention lock of group", Object: string(id), Err: fmt.Errorf("%s asks for this lock: %w", cmd.By, redoubt.ErrState),
			Hint: "first remove or shorten " + policy.KeyRetentionLock + " in that policy"}
	}
	return nil
}

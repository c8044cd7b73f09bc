package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// losesWrites returns an error if a dead node may have the only copy of acknowledged writes to
// failed-over disks. Such writes become a branch when the node returns, and a removed node cannot return.
// The hint recommends the command accept.
func (s *nodes) losesWrites(ctx context.Context, op string, id redoubt.NodeID, accept string) error {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return err
	}
	why, remedy := s.soleWrites(id)
	if why == "" {
		return nil
	}
	return &redoubt.Error{Op: op, Object: string(id), Err: fmt.Errorf("%s: %w", why, redoubt.ErrState),
		Hint: remedy + ". If the node is lost for good, give up these writes with: " + accept}
}

// soleWrites says which writes only a dead node may have, and how to save them. Both results are
// empty if there are none.
func (s *nodes) soleWrites(id redoubt.NodeID) (why, remedy string) {
	var lastContact time.Time
	dead := false
	for _, n := range s.target.Node.Status().Nodes {
		if n.ID == id {
			dead, lastContact = n.State.Member() && !n.Alive, n.LastContact
		}
	}
	if !dead {
		return "", ""
	}
	for _, u := range s.target.Exports.Unstored() {
		if u.Node == id {
			return fmt.Sprintf("the node has the only copy of writes to %s, in branch %s", u.Group, u.ID), "start the node again and export the branch"
		}
	}
	c := s.target.Node.Catalog()
	for _, g := range c.Groups() {
		movedTo := func(e redoubt.Epoch) redoubt.NodeID { return servingIn(c, g, e).LastChange().To }
		switch {
		case g.Writer == catalog.TargetWriter(id):
			return fmt.Sprintf("the node serves the failed-over disks of group %s, and may have the only copy of their last writes", g.ID), "start the node again if you can"
		case replacedWhileDown(c.Jobs(g.ID), movedTo, id, lastContact):
			return fmt.Sprintf("the node served the failed-over disks of group %s when it went down, and may have the only copy of their last writes", g.ID),
				"start the node again if you can, so that it saves them as a branch"
		}
	}
	return "", ""
}

// replacedWhileDown reports whether one of a group's jobs took the production disks away from the
// node after the last contact with it. A failback does not count, because it sends all writes first.
// movedTo returns the node that the disks had moved to by the end of an epoch, if they had moved.
func replacedWhileDown(jobs []catalog.Job, movedTo func(redoubt.Epoch) redoubt.NodeID, id redoubt.NodeID, lastContact time.Time) bool {
	serves := false
	for _, j := range jobs {
		cancelled := slices.ContainsFunc(j.Steps, func(d catalog.JobDone) bool { return d.Step == catalog.StepCancel })
		if !j.Promoted() && !cancelled {
			continue
		}
		if to := movedTo(j.Epoch); to != "" {
			serves = to == id
		}
		failover := j.Kind != catalog.JobFailback
		if takesOver := failover && j.Node != id; serves && takesOver && lastContact.Before(time.Unix(0, j.Began)) {
			return true
		}
		serves = failover && j.Node == id && !cancelled
	}
	return false
}

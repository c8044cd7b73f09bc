package export

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// CheckState returns why the state of a group, or a job that is under way, rules out a planned
// failover, an unplanned failover or a failback. It changes nothing. A failback that is already
// under way is no obstacle to another call of Failback, which waits for it.
func (m *Manager) CheckState(ctx context.Context, id redoubt.GroupID, kind catalog.JobKind) error {
	c := m.o.Node.Catalog()
	if j, ok := c.RunningJob(id); ok && kind == catalog.JobFailback && j.Kind == kind {
		return nil
	}
	m.idle(ctx, id)
	g, err := m.group(ctx, id)
	if err != nil {
		return err
	}
	switch kind {
	case catalog.JobPlanned:
		err = plannedAllowed(g)
	case catalog.JobUnplanned:
		_, err = m.unplannedKind(ctx, g)
	default:
		if m.reversesByItself(g) {
			return nil // Failback waits for that, and for its job
		}
		if g.State != catalog.StateReverseReplicating {
			err = refused("fail back group", g)
		} else {
			m.idle(ctx, id) // the job of reverse replication may have begun since the wait above
		}
	}
	if j, ok := c.RunningJob(id); ok && (err == nil || g.State == catalog.StateFailingOver) {
		return &redoubt.Error{Op: "change group", Object: string(id), Err: fmt.Errorf("job %d (%s, step %s) is still running: %w", j.ID, j.Kind, j.Step, redoubt.ErrState),
			Hint: fmt.Sprintf("wait for the job to finish, or cancel it with redoubt job cancel %s %d", id, j.ID)}
	}
	return err
}

func plannedAllowed(g catalog.Group) error {
	if g.State == catalog.StateReverseReplicating {
		return &redoubt.Error{Op: "start a planned failover of group", Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), Hint: "to move the group back to its host, run redoubt failback " + string(g.ID)}
	}
	return g.Permits(catalog.OpPlannedFailover)
}

// unplannedKind returns the kind of promotion that an unplanned failover of g is, or why there can be none.
func (m *Manager) unplannedKind(ctx context.Context, g catalog.Group) (catalog.PromoteKind, error) {
	if g.Moved() {
		if !m.gone(ctx, g) {
			return 0, &redoubt.Error{Op: "start an unplanned failover of group", Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState),
				Hint: "the group already runs at the secondary site, on " + g.Writer + "; run redoubt failback to move it back to its host"}
		}
		return catalog.PromoteElsewhere, nil
	}
	if g.State == catalog.StateFailoverCommitPending && m.gone(ctx, g) {
		return 0, &redoubt.Error{Op: "start an unplanned failover of group", Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState),
			Hint: "if the production disks on " + g.Writer + " are lost, " + wayOn(g) + "; " + g.Instead()}
	}
	return catalog.PromoteUnplanned, g.Permits(catalog.OpUnplannedFailover)
}

// reversesByItself reports whether g waits for the reverse replication that follows a planned failover.
func (m *Manager) reversesByItself(g catalog.Group) bool {
	return g.State == catalog.StateFailedOver && m.o.Node.Catalog().PlannedEpoch(g.ID) == g.Epoch && g.SourceAddr != ""
}

// CheckCopies refuses a planned failover of a group whose last comparison found differences.
func (m *Manager) CheckCopies(g catalog.Group) error {
	if verified, _ := m.o.Store.Verified(&g); verified.Last != nil && verified.Last.Differing > 0 && g.State == catalog.StateProtected {
		return &redoubt.Error{Op: "start a planned failover of group", Object: string(g.ID), Err: fmt.Errorf("%d blocks of 4 KiB differ between the sites: %w", verified.Last.Differing, redoubt.ErrState),
			Hint: fmt.Sprintf("first make both copies equal: redoubt repair %[1]s keeps the secondary site's content, redoubt resync %[1]s keeps the host's. An unplanned failover does not require this", g.ID)}
	}
	return nil
}

// Room returns the bytes that are free for exports, and those that a failover needs. If too few are
// free, a failover gives up the space that the shard log has reserved before it fails.
func (m *Manager) Room() (free, needed uint64, err error) {
	free, _, err = vfs.Space(m.o.Dir)
	return free, exportRoom, err
}

// CheckProduction returns the damage that keeps this node's production of a group from being failed
// back until an operator acts. A proof that has failed does not count, because a failback repeats it.
func (m *Manager) CheckProduction(id redoubt.GroupID) error {
	p, err := m.production(id)
	if err != nil {
		return err
	}
	if err := p.parted(); err != nil {
		return err
	}
	s := p.reverseStatus()
	if s != nil {
		s.Proof.Err = nil
	}
	return s.lastingObstacle()
}

package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// plannedFailover moves production on purpose: the source's last write is what
// is promoted, and the way back begins by itself with nothing to copy.
func (t *tour) plannedFailover(ctx context.Context) error {
	head := redoubt.Position{Epoch: t.epoch, LSN: t.model.Head(t.epoch)}
	began := time.Now()
	r := &adminv1.PlannedFailoverResponse{}
	if err := t.site.Call(ctx, t.prod, r, "failover", "planned", group, "--node", t.prod.Name); err != nil {
		return err
	}
	if p := (redoubt.Position{Epoch: redoubt.Epoch(r.Job.GetEpoch()), LSN: redoubt.LSN(r.Job.GetHeadLsn())}); p != head {
		return fmt.Errorf("failed over at position %s, but the last write is at position %s", p, head)
	}
	t.headline("planned failover", "%.1f s, write downtime %d ms, nothing lost", time.Since(began).Seconds(), r.Job.GetPausedMs())
	_, g, err := t.site.Status(ctx, t.prod)
	if err != nil {
		return err
	}
	if err := t.judge(ctx, g.Disks, head); err != nil {
		return fmt.Errorf("check the production disks after the planned failover: %w", err)
	}
	if err := t.site.Call(ctx, t.prod, nil, "failover", "commit", group); err != nil {
		return err
	}
	g, err = t.site.Wait(ctx, t.prod, patience, "reverse replication to start automatically", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !g.GetReverse().GetInSync() {
			return fmt.Errorf("the group's state is %s", g.GetState())
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.fact("reverse replication", "started automatically, with %s to copy", size(g.GetReverse().GetBytesToCopy()))
	if g.GetReverse().GetBytesToCopy() != 0 {
		return fmt.Errorf("reverse replication should have nothing to copy, because both sites hold the same data, but it reports data to copy")
	}
	return t.homeAgain(ctx, head)
}

// homeAgain fails back what nobody has written to.
func (t *tour) homeAgain(ctx context.Context, head redoubt.Position) error {
	r := &adminv1.FailbackResponse{}
	if err := t.site.Call(ctx, t.prod, r, "failback", group); err != nil {
		return err
	}
	g, err := t.site.Wait(ctx, t.site.Source, patience, "the host to accept writes again", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetReadOnly() || g.GetEpoch() != r.Epoch {
			return fmt.Errorf("the host is not writing in the new epoch yet (epoch: %d, read-only: %v)", g.GetEpoch(), g.GetReadOnly())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return t.judge(ctx, g.Disks, head)
}

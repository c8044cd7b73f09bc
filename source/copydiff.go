package source

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
)

// restartFrom begins a copy of what differs from r's base. It runs as soon as
// the journal is of r's epoch.
func (c *copier) restartFrom(r resyncState) error {
	return c.reset(copyState{Resync: &r})
}

// sendDiffering sends the blocks that differ, over as many connections as it takes.
func (c *copier) sendDiffering(ctx context.Context, q *diskcopy.Queue) error {
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, retryAfter) {
		differ, err := c.dialDiffer(ctx)
		if err == nil {
			err = q.CopyDiffering(ctx, c.lineup(), differ, func() error { return c.flush(c.journal.Head().LSN) })
		}
		if !errors.Is(err, redoubt.ErrUnavailable) {
			return err
		}
		c.log.Warn("the comparison with the secondary site was interrupted; will retry", "err", err, "hint", redoubt.Hint(err))
	}
	return ctx.Err()
}

// dialDiffer connects to the secondary site to compare the disks. The caller closes the Differ's client.
func (c *copier) dialDiffer(ctx context.Context) (*compare.Differ, error) {
	client, err := c.contact.dialCompare(ctx)
	if err != nil {
		return nil, err
	}
	rate, pacer := c.compareLimits()
	return &compare.Differ{Client: client, Group: c.cfg.Name, UUID: c.authority.uuid(), Disks: uncachedDisks{c.disks}, Rate: rate, Pacer: pacer, Stored: true}, nil
}

// compareLimits returns what limits a comparison's reads of the disks: the group's own rate, or else
// what the host has to spare.
func (c *core) compareLimits() (rate int64, pacer compare.Pacer) {
	if rate = c.settings().CompareRate; rate == SpareRate {
		return 0, c.host.verifying.spare
	}
	return rate, nil
}

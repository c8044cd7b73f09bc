package export

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	tidyEvery   = time.Second
	tidyTimeout = 30 * time.Second
	// storeTimeout bounds how long a cancel or a change of the point waits for production's last writes.
	storeTimeout = 2 * time.Second
)

// tidy closes productions that another node has taken over while this one was running, and
// publishes the writes that they leave behind. It returns when the manager is closed.
func (lc *lifecycle) tidy() {
	for uptime.Sleep(lc.ctx, uptime.UntilTick(tidyEvery)) == nil {
		ctx, cancel := context.WithTimeout(lc.ctx, tidyTimeout)
		var err error
		for _, p := range lc.registry.productions() {
			if lc.superseded(p) {
				err = errors.Join(err, lc.dropSuperseded(ctx, p.Group))
			}
		}
		err = errors.Join(err, lc.unstored.publishUnstored(ctx), lc.opener.standby.deleteUnusedLogs(ctx))
		cancel()
		if err != nil && lc.ctx.Err() == nil {
			lc.complaints.Warn(lc.o.Logger, lc.o.Now(), "tidy", "cannot clean up after another node took over a group (close this node's old production disks and report their unreplicated writes); retrying", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// superseded reports whether the epoch of p is over, and no job will close it.
func (lc *lifecycle) superseded(p *production) bool {
	c := lc.o.Node.Catalog()
	g, _ := c.Group(p.Group)
	_, running := c.RunningJob(p.Group)
	atOtherNode := g.Writer != catalog.SourceWriter(g.Source) && g.Writer != catalog.TargetWriter(lc.o.ID)
	return g.Epoch > p.Epoch && (!running || atOtherNode)
}

func (lc *lifecycle) dropSuperseded(ctx context.Context, id redoubt.GroupID) error {
	unlock, err := lc.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	if p, err := lc.registry.production(id); err != nil || !lc.superseded(p) {
		return nil
	}
	return lc.dropProduction(id)
}

// storeLastWrites stops the writes to the group's production on this node, if there is one, and
// waits briefly until the history has all of them. What it misses is kept as Unstored. resume lets
// the clients write again, unless the production is over by then.
func (lc *lifecycle) storeLastWrites(ctx context.Context, id redoubt.GroupID) (resume func()) {
	p, err := lc.registry.production(id)
	if err != nil || p.disks.ReadOnly() != nil {
		return func() {}
	}
	_, resumeShares := lc.withdrawShares(p.Instance)
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	head, err := p.freeze(ctx)
	for err == nil && p.store.Acked() < head {
		err = uptime.Sleep(ctx, poll)
	}
	return func() {
		if g, _ := lc.o.Node.Catalog().Group(id); g.Epoch == p.Epoch {
			p.disks.SetReadOnly(nil)
		}
		resumeShares()
	}
}

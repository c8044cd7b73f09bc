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
func (m *Manager) tidy() {
	for uptime.Sleep(m.ctx, uptime.UntilTick(tidyEvery)) == nil {
		ctx, cancel := context.WithTimeout(m.ctx, tidyTimeout)
		var err error
		for _, in := range m.Instances() {
			if m.superseded(in) {
				err = errors.Join(err, m.dropSuperseded(ctx, in.Group))
			}
		}
		err = errors.Join(err, m.publishUnstored(ctx))
		cancel()
		if err != nil && m.ctx.Err() == nil {
			m.complaints.Warn(m.o.Logger, m.o.Now(), "tidy", "cannot clean up after another node took over a group (close this node's old production disks and report their unreplicated writes); retrying", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// superseded reports whether in is a production whose epoch is over, and that no job will close.
func (m *Manager) superseded(in *Instance) bool {
	c := m.o.Node.Catalog()
	g, _ := c.Group(in.Group)
	_, running := c.RunningJob(in.Group)
	atOtherNode := g.Writer != catalog.SourceWriter(g.Source) && g.Writer != catalog.TargetWriter(m.o.ID)
	return in.Kind == KindFailover && g.Epoch > in.Epoch && (!running || atOtherNode)
}

func (m *Manager) dropSuperseded(ctx context.Context, id redoubt.GroupID) error {
	unlock, err := m.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	if p, err := m.production(id); err != nil || !m.superseded(p.Instance) {
		return nil
	}
	return m.dropProduction(id)
}

// storeLastWrites stops the writes to the group's production on this node, if there is one, and
// waits briefly until the history has all of them. What it misses is kept as Unstored. resume lets
// the clients write again, unless the production is over by then.
func (m *Manager) storeLastWrites(ctx context.Context, id redoubt.GroupID) (resume func()) {
	p, err := m.production(id)
	if err != nil || p.disks.ReadOnly() != nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	head, err := p.freeze(ctx, redoubt.ErrReadOnly)
	for err == nil && p.store.Acked() < head {
		err = uptime.Sleep(ctx, poll)
	}
	return func() {
		if g, _ := m.o.Node.Catalog().Group(id); g.Epoch == p.Epoch {
			p.disks.SetReadOnly(nil)
		}
	}
}

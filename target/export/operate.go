package export

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Operate carries out Pause, Resume, Unprotect, Protect or DeletePoints, when
// no other operation on the group runs on this node.
func (js *jobs) Operate(ctx context.Context, id redoubt.GroupID, op catalog.Operation, by, reason string) (catalog.Group, error) {
	unlock, err := js.lock(ctx, id)
	if err != nil {
		return catalog.Group{}, err
	}
	defer unlock()
	if err := js.refuseDuringFailback(id); err != nil && op == catalog.OpPause {
		return catalog.Group{}, err
	}
	return js.o.Store.Operate(ctx, id, op, by, reason)
}

// Erasable returns nil if the points of a group could be deleted once it is
// unprotected, or why not: it cannot be unprotected, or somebody keeps a point.
func (js *jobs) Erasable(ctx context.Context, id redoubt.GroupID) error {
	g, err := js.group(ctx, id)
	if err != nil {
		return err
	}
	if g.State != catalog.StateUnprotected {
		if err := g.Permits(catalog.OpUnprotect); err != nil {
			return err
		}
	}
	return js.o.Node.Catalog().Erasable(id)
}

// follow stops the way back while the group is paused, and lets it run on
// afterwards, whoever asked for it.
func (p *production) follow() {
	for c := range p.node.changes(p.ctx) {
		if g, ok := c.Group(p.Group); ok && g.Epoch == p.Epoch {
			p.heed(g)
		}
	}
}

func (p *production) heed(g catalog.Group) {
	running := p.reverse.Load() != nil
	paused := g.State == catalog.StatePaused && g.Prior == catalog.StateReverseReplicating
	if running != paused && (running || g.State != catalog.StateReverseReplicating) {
		return
	}
	// Nobody else may need the stream, such as a failback.
	unlock, err := p.node.lock(p.ctx, p.Group)
	if err != nil {
		return
	}
	defer unlock()
	if g, _ = p.node.o.Node.Catalog().Group(p.Group); g.Epoch != p.Epoch {
		return
	}
	switch {
	case g.State == catalog.StateReverseReplicating:
		if _, err := p.startReverse(g); err != nil {
			p.log.Error("cannot resume reverse replication after a pause", "err", err, "hint", redoubt.Hint(err))
		}
	case g.State == catalog.StatePaused:
		p.stopReverse()
	}
}

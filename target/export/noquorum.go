package export

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Without a quorum, a node cannot tell whether the others are lost or have replaced it. It then does
// one of three things with a production:
//
//   - It keeps serving if it needs no lease.
//   - If its lease has expired, the users of the disks wait, and new local clients get a read-only copy
//     (blockdev/gatewaycopy.go says which).
//   - After a restart, it opens the disks for such copies only. It deletes nothing, and closes
//     them again when there is a leader.

// copyAfter is how long the quorum must have been lost before a new client gets a read-only copy.
// During a shorter outage, it waits like the other clients.
const copyAfter = 30 * time.Second

// openMode says why an instance is opened.
type openMode int

const (
	openNew     openMode = iota
	openAgain            // it may have been open before
	openForCopy          // like openAgain, but for read-only copies
)

var errNoQuorum = fmt.Errorf("the secondary site has no quorum: %w", redoubt.ErrUnavailable)

// groupUnlessIsolated is like group, but gives up with errNoQuorum when the quorum is lost.
func (nd *node) groupUnlessIsolated(id redoubt.GroupID) (catalog.Group, error) {
	ctx, cancel := context.WithCancelCause(nd.ctx)
	defer cancel(nil)
	go func() {
		for range uptime.Aligned(ctx, renewEvery) {
			if nd.o.Node.Quorum().Lost {
				cancel(errNoQuorum)
			}
		}
	}()
	g, err := nd.group(ctx, id)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return g, err
}

// reopenWithoutQuorum opens a production for copies until there is a leader. It returns why the disks are
// not served.
func (lc *lifecycle) reopenWithoutQuorum(spec Spec, dir string) error {
	c := lc.o.Node.Catalog()
	g, _ := c.Group(spec.Group)
	if spec.Kind != KindFailover || spec.isOver(g, lc.o.ID) || ServingOf(c, g).Pending {
		return errNoQuorum
	}
	if err := lc.registry.whyClosed(dir); lost(err) {
		return err
	}
	ctx, _ := cluster.ReadOnly(lc.ctx)
	in, err := lc.opener.open(ctx, spec, dir, openForCopy)
	if err != nil {
		return err
	}
	lc.o.Logger.Warn("there is no quorum, so the production disks can only be copied", "group", string(g.ID))
	lc.registry.noteClosed(dir, errCopyOnly)
	lc.registry.setCopy(g.ID, in)
	withdraw, err := lc.opener.addresses.offerOnlyCopy(in)
	if err == nil {
		for range uptime.Aligned(lc.ctx, renewEvery) {
			if _, led := lc.o.Node.Leader(); led {
				break
			}
		}
		withdraw()
	}
	lc.registry.setCopy(g.ID, nil)
	return cmp.Or(err, in.close(), errNoQuorum)
}

var errCopyOnly = fmt.Errorf("they can only be copied, because the node has had no quorum since it started: %w", redoubt.ErrUnavailable)

// copyOffer returns an offer of the instance's disks that begins copyAfter after the last leader.
func (in *Instance) copyOffer(n *cluster.Node, unchanged func() bool) blockdev.CopyOffer {
	return blockdev.CopyOffer{Server: in.server, From: time.Now().Add(copyAfter - n.Quorum().Leaderless), Unchanged: unchanged}
}

// offerOnlyCopy opens the group's socket for copies of an instance that is not offered to other clients.
func (ad *addresses) offerOnlyCopy(in *Instance) (withdraw func(), err error) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	g, _ := ad.o.Node.Catalog().Group(in.Group)
	if !in.isCurrent(g) {
		return nil, epochOver(in.Group, in.Epoch)
	}
	if ad.sockets[g.ID] == nil {
		route := blockdev.Route{Epoch: g.Epoch, Since: generationStart(ServingOf(ad.o.Node.Catalog(), g), g.Epoch)}
		if err := ad.openSocket(g, route); err != nil {
			return nil, err
		}
	}
	return ad.sockets[g.ID].OfferCopy(in.copyOffer(ad.o.Node, func() bool { return true })), nil
}

// offerCopies offers copies whenever the lease has expired and there is no leader, until the production is closed.
func (p *production) offerCopies() {
	for range uptime.Aligned(p.ctx, renewEvery) {
		lease := p.mirror.lease.Load()
		if _, led := p.node.o.Node.Leader(); led || lease == nil || time.Now().Before(*lease) {
			continue
		}
		// Each renewal stores a new pointer before the waiting clients get their replies.
		unchanged := func() bool { return p.mirror.lease.Load() == lease }
		if g := p.gateway(); g != nil {
			withdraw := g.OfferCopy(p.copyOffer(p.node.o.Node, unchanged))
			for range uptime.Aligned(p.ctx, renewEvery) {
				if _, led := p.node.o.Node.Leader(); led || !unchanged() {
					break
				}
			}
			withdraw()
		}
	}
}

// missingBase stands in for a recovery point that cannot be opened without a quorum.
type missingBase struct{ err error }

func (b missingBase) ReadAt([]byte, uint64) error { return b.err }

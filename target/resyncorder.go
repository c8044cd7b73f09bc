package target

import (
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What an order to copy the disks covers
//
// With resync or group protect, an operator vouches for the host's disks as they are at that time.
// The copy can begin much later, and it begins again after a cancelled failover. A host that was
// restored in between must not profit from the order:
//
//   - Once a host has begun the copy, the order is used up. Each later start must have the stored
//     writes as usual, and one from an earlier epoch is an old copy (predatesCopy).
//   - Until then any host may begin, because the operator may have restored it on purpose. If the
//     site learns only now that it was restored, the host warns of possible damage (unseenRestore).

// orderUnused reports whether no host has begun the resynchronisation that was ordered last. The
// order unbinds the journal, and the first Hello in the new epoch binds it again.
func orderUnused(c *catalog.Catalog, g *catalog.Group) bool {
	pending := !resyncFrom(c, g).IsZero() || resyncInterrupted(c, g)
	return pending && c.Binding(g.ID).Journal == "" && !resyncRequired(g)
}

// mayCompare reports whether the pending resynchronisation covers the sender's disks.
func (c *handshake) mayCompare() bool {
	noObjection := c.behind == "" && !resyncRequired(&c.g)
	return noObjection || orderUnused(c.catalog, &c.g) || c.g.State == catalog.StateUnprotected
}

// predatesCopy reports whether a copy is unfinished, and the sender of h is from before its epoch.
func predatesCopy(l *catalog.Lives, g *catalog.Group, h *ship.Hello) bool {
	unfinished := g.State == catalog.StateResyncing || g.Prior == catalog.StateResyncing || resyncRequired(g)
	return unfinished && h.Epoch < l.Epoch
}

// mayStartAnew reports whether the sender is from before the group was protected again, and may
// still begin that copy without a check of its journal.
func (c *handshake) mayStartAnew() bool {
	g, h := &c.g, &c.h
	anew, l := c.catalog.Standing(g.ID).Anew, c.catalog.Lives(g.ID)
	begun := l.Epoch >= anew && c.catalog.Binding(g.ID).Journal != ""
	protected := g.UUID == h.UUID && g.State != catalog.StateUnprotected
	restored := begun && protected && predatesCopy(&l, g, h)
	return h.Epoch < anew && !restored
}

// unseenRestore returns why the sender lacks stored writes, unless the site knew that when the
// copy was ordered. It returns "" otherwise.
func (c *handshake) unseenRestore() string {
	g, h := &c.g, &c.h
	l := c.catalog.Lives(g.ID)
	if h.Life == nil || h.Life.ID == l.Life || h.Cuts { // a captured VM's disks are not restored with its host
		return ""
	}
	descendsFrom := func(id string) bool {
		return h.Life.ID == id || slices.ContainsFunc(h.Life.Before, func(p ship.PastLife) bool { return p.ID == id })
	}
	gap, open := c.catalog.OpenGapOf(g.ID, l.Epoch)
	resyncing := open && gap.Cause == timeline.GapResync
	chosenByOrder := resyncing && (l.Addr == "" || len(l.Others) > 0) // see chooseHost
	if descendsFrom(l.Lost) || chosenByOrder && descendsFrom(l.Life) {
		return ""
	}
	if seed, err := lastSeeding(c.catalog, g); err == nil && seed.After.Epoch >= l.Epoch {
		return "" // no host has sent the writes of a seed
	}
	_, why := relationOf(&l, g, h, false)
	return why
}

package target

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// Who may continue a group's history
//
// A copy of a machine has the certificate, the group's UUID and the journal of the original, and
// a machine that is restored from a snapshot uses its LSNs a second time. Before a stream is
// accepted, the secondary therefore answers three questions:
//
//	Question                       Evidence                        If not
//	May it write this epoch?       certificate, UUID, epoch        it is fenced (admit.go)
//	Is it the only such host?      the name of its start (Life)    it is refused (secondhost.go)
//	Does it have what is stored?   the last record's fingerprint   its disks are compared (mismatch)
//
// Invariants:
//
//  1. A stored history is continued only by a journal that has its last record. ship/chain.go
//     has that rule, which is the same for deliveries from relays and for reverse replication.
//  2. The fingerprint is unknown if one side is of an older version, or if the journal has given
//     up the record. The journal's name and the LSNs that each start has sent are checked as
//     well for that reason. They can only add a mismatch, never overrule one.
//  3. Deltas are accepted from one start of the host at a time. Another start replaces it only
//     if it descends from it, or after an operator has ordered a resynchronisation.
//  4. A mismatch is stored in the catalog (ResyncRequired), and nothing is accepted until the
//     disks are compared. It is withdrawn only if it came from a second host and the right one returns.
//  5. A relay's delivery is accepted or refused, but never causes a mismatch by itself: only the
//     source's own Hello does.
//  6. A secondary that was restored from a backup and is merely behind is no mismatch, as long as
//     the journal still has the records that it lacks.
//
// None of this proves that a disk holds what its journal wrote. Only a comparison of content does.

// mismatch says why what the primary's journal has does not follow what is stored, so that
// its disks must be compared; "": it does. known is the journal that was shipped before,
// lives are the hosts that have spoken as the source, and behind is what speaks against
// this one.
func mismatch(g *catalog.Group, known *catalog.Binding, lives *catalog.Lives, h *ship.Hello, behind string) string {
	alreadyKnown := known.Lost != "" && resyncRequired(g)
	stillApplies := behind != "" || h.Life == nil || lives.Lost == ""
	justCreated := known.Journal == "" && g.Epoch == 1 && g.Committed.LSN == 0
	switch {
	case alreadyKnown && stillApplies:
		return known.Lost
	case h.UUID != g.UUID:
		return "the host has lost its journal and its saved state for this group"
	case known.Journal != "" && h.Journal != "" && known.Journal != h.Journal:
		return "the host's journal was lost and has been replaced by a new one"
	case beginsElsewhere(g, h): // also for an earlier epoch: a host that moves on adopts this site's lineage
		return fmt.Sprintf("epoch %d starts at different positions on the host and at the secondary site: the secondary site was restored from a backup and has reused the epoch number", h.Epoch)
	case h.Epoch != g.Epoch:
		return behind
	case h.Head < g.Committed.LSN && !h.Probe && !h.Watch: // deltas come while these are on their way
		return fmt.Sprintf("the host's journal is an old copy: it ends at LSN %d, but the secondary site has stored writes up to LSN %d", h.Head, g.Committed.LSN)
	case h.DiffersAt != 0 && h.DiffersAt <= g.Committed.LSN:
		return fmt.Sprintf("the host was restored to an earlier state: it does not have the write that the secondary site has stored at LSN %d", h.DiffersAt)
	case h.Tail > g.Committed.LSN+1 && h.GivenUp+1 < h.Tail:
		return fmt.Sprintf("writes are missing: the host's journal begins at LSN %d, but the secondary site has stored writes only up to LSN %d", h.Tail, g.Committed.LSN)
	case h.Acked > g.Committed.LSN:
		return fmt.Sprintf("the secondary site has writes only up to LSN %d, although it had acknowledged LSN %d, and the host's journal has since discarded writes", g.Committed.LSN, h.Acked)
	case h.DisksChanged && justCreated:
		// The group was just created with today's disks, which the journal's early records do not fit.
		return "the host's disks were changed before the secondary site learned of the group"
	}
	return behind
}

// beginsElsewhere reports whether the sender's epoch and the group's epoch of that number
// fork from different points. One without a parent says nothing: its past may have been deleted.
func beginsElsewhere(g *catalog.Group, h *ship.Hello) bool {
	theirs, _ := h.Lineage.Find(h.Epoch)
	ours, _ := g.Lineage.Find(h.Epoch)
	return theirs.Parent != 0 && ours.Parent != 0 && theirs != ours
}

// resyncRequired reports whether the group waits for a resynchronisation, also under a pause.
func resyncRequired(g *catalog.Group) bool {
	return g.State == catalog.StateResyncRequired || g.Prior == catalog.StateResyncRequired
}

// relation says how a start of a source is related to the one whose stream is accepted.
type relation int

const (
	sameStart  relation = iota // it is that one, or nothing is known
	laterStart                 // it goes on from it
	secondHost                 // it is, or goes on from, one that was found to be a second host
	olderCopy                  // it does not have what was stored: an old state of the host, or a copy of one
)

// relationOf classifies the sender of h, and gives the reason if it is an olderCopy. A start that
// descends from several known ones is classified by the last of them. compares says that the sender
// begins an epoch with a comparison of its disks, whatever it has shipped.
func relationOf(l *catalog.Lives, g *catalog.Group, h *ship.Hello, compares bool) (k relation, why string) {
	if h.Life == nil || l.Life == "" {
		return sameStart, ""
	}
	k = olderCopy
	var until redoubt.LSN
	chain := append(slices.Clone(h.Life.Before), ship.PastLife{ID: h.Life.ID, Until: h.Life.Sent})
	for i, life := range slices.Backward(chain) {
		if _, second := l.Other(life.ID); second {
			return secondHost, ""
		}
		if life.ID == l.Lost {
			break
		}
		if life.ID == l.Life {
			k, until = laterStart, life.Until
			if i == len(chain)-1 {
				k = sameStart
			}
			break
		}
	}
	if k == olderCopy && wasReplica(l, g, h) {
		return laterStart, ""
	}
	at := lastShipped(l, g, h.Epoch)
	onlyAsks := k == sameStart && (h.Probe || h.Watch) // deltas come beside these
	switch {
	case k == olderCopy:
		return olderCopy, "the host is a clone of the host that sent the stored writes, or was restored to an earlier state"
	case compares || wasReplica(l, g, h) || onlyAsks:
		return k, ""
	case k == laterStart && predatesCopy(l, g, h):
		return olderCopy, fmt.Sprintf("the host was restored to an earlier state: it is in epoch %d, but had reached epoch %d", h.Epoch, l.Epoch)
	case at <= until:
		return k, ""
	}
	return olderCopy, fmt.Sprintf("the host was restored to an earlier state, in which it had sent writes up to LSN %d, but the secondary site has stored writes up to LSN %d", until, at)
}

// wasReplica reports whether the sender of h has received all of the history after the known
// start by reverse replication. A new host, or one that has lost its journal, returns in this
// way, and no copy of the old host has that epoch.
func wasReplica(l *catalog.Lives, g *catalog.Group, h *ship.Hello) bool {
	at, ok := g.Lineage.ForkFrom(h.Epoch)
	complete := h.Epoch == g.Epoch || h.Head >= at
	return ok && h.Epoch > l.Epoch && complete
}

// lastShipped returns the last LSN of which it is certain that the right life, or one
// before it, has shipped it; 0 if it has shipped nothing since its epoch began, and
// the sender is in that epoch or a later one: such a sender had what it begins with,
// whatever its journal held before.
func lastShipped(l *catalog.Lives, g *catalog.Group, sender redoubt.Epoch) redoubt.LSN {
	last := g.Committed.LSN
	if at, over := g.Lineage.ForkFrom(l.Epoch); over {
		last = min(at, last)
	}
	if f, ok := g.Lineage.Find(l.Epoch); ok && sender >= l.Epoch && last <= f.At {
		return 0
	}
	return last
}

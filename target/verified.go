package target

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// standingsTable has what the source of each group last said about its verification. It is kept
// outside the catalog's list of verifications, from which root hashes can push a result out.
var standingsTable = document.Versioned[groupStanding]("verification")

type groupStanding struct {
	UUID string `json:"uuid"`
	compare.Standing
}

// Verified returns what is known about the equality of a group's two sites.
func (c *comparer) Verified(g *catalog.Group) (compare.Standing, error) {
	return standingOf(c.catalog, g)
}

// DamageWarning returns the host's report of replicated damage if it concerns point p, and otherwise "".
func DamageWarning(c *catalog.Catalog, id redoubt.GroupID, p redoubt.Position) string {
	g, ok := c.Group(id)
	if !ok {
		return ""
	}
	standing, _ := standingOf(c, &g) // health reports an unreadable document
	if st := standing.Status(); st.State != trust.Damaged || g.Written(p).Compare(st.After) <= 0 {
		return ""
	}
	return standing.Suspicion
}

func standingOf(c *catalog.Catalog, g *catalog.Group) (compare.Standing, error) {
	told, err := standingsTable.Value(c, string(g.ID))
	if told.UUID != g.UUID {
		told = groupStanding{}
	}
	// The list has the results that earlier versions stored, and has each result a moment earlier.
	for _, v := range slices.Backward(c.Verifications(g.ID)) {
		if !v.Compared {
			continue
		}
		if told.Last == nil || v.Finished > told.Last.Finished {
			told.Last = &compare.Record{At: v.At, Root: v.Root, Started: v.Started, Finished: v.Finished, Compared: true,
				Blocks: v.Blocks, Moved: v.Moved, Unsettled: v.Unsettled, Differing: v.Differing, Passes: v.Passes}
			told.Uncompared = false
		}
		break
	}
	return told.Standing, err
}

// uncomparedChange returns ship.Welcome.Uncompared. The host forgets that change if it loses its journal.
func (c *handshake) uncomparedChange() string {
	standing, _ := standingOf(c.catalog, &c.g) // health reports an unreadable document
	if !standing.Uncompared || standing.Status().State == trust.Damaged {
		return ""
	}
	return standing.Suspicion
}

// NoteStanding implements compare.StandingStore.
func (c comparisons) NoteStanding(ctx context.Context, peer pki.Identity, id redoubt.GroupID, told compare.Standing) (kept string, err error) {
	if _, err := c.comparedBy(peer, id); err != nil {
		return "", err
	}
	err = c.changeStanding(ctx, id, func(s *compare.Standing) {
		if told.Last == nil { // a host that has lost its state does not clear a difference
			told.Last = s.Last
		}
		old := *s
		*s, kept = told, ""
		forgotten := old.Status().State == trust.Damaged && told.Status().State != trust.Damaged
		if forgotten && told.Accepted != old.Suspicion {
			s.Trust, s.Suspicion, kept = old.Trust, old.Suspicion, old.Suspicion
		}
		s.Accepted = ""
	})
	return kept, err
}

// changeStanding stores what change makes of the standing that Verified returns.
func (c *comparer) changeStanding(ctx context.Context, id redoubt.GroupID, change func(*compare.Standing)) error {
	decide := func(cat *catalog.Catalog) ([]catalog.Document, error) {
		g, ok := cat.Group(id)
		if !ok {
			return nil, nil
		}
		standing, err := standingOf(cat, &g)
		if change(&standing); err != nil || standing == (compare.Standing{}) {
			return nil, err
		}
		docs, err := standingsTable.Put(cat, string(id), &groupStanding{g.UUID, standing})
		if len(docs) > 0 && docs[0].Version == 0 {
			docs = append(docs, standingsTable.Orphans(cat)...)
		}
		return docs, err
	}
	if docs, err := decide(c.catalog); len(docs) == 0 {
		return err
	}
	return c.node.Amend(ctx, decide)
}

package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/ship"
)

// runsTable says which deliveries count. It has a document for each group that has used a relay.
var runsTable = document.Plain[runs]("runs")

// runs is the body of such a document.
type runs struct {
	UUID   string          `json:"uuid"`
	Epoch  redoubt.Epoch   `json:"epoch"`
	Lowest ship.Run        `json:"lowest"`
	Before []ship.PastLife `json:"before,omitempty"` // the lives that the source's present one goes on from
}

// runsOf returns what is noted for the group's present epoch. A sender is refused before this
// is asked if the document cannot be read: see checkDocuments.
func runsOf(c *catalog.Catalog, g *catalog.Group) (r runs, ok bool) {
	r, err := runsTable.Value(c, string(g.ID))
	if err != nil || r.UUID != g.UUID || r.Epoch != g.Epoch {
		return runs{UUID: g.UUID, Epoch: g.Epoch}, false
	}
	return r, true
}

// recordRun makes the runs below run void, durably, and returns the lowest that counts. life, if not
// nil, is the source's present one. The caller has passed a barrier.
func (s *sink) recordRun(ctx context.Context, g *catalog.Group, run ship.Run, life *ship.Life) (lowest ship.Run, err error) {
	decide := func(c *catalog.Catalog) ([]catalog.Document, error) {
		if now, _ := c.Group(g.ID); now.Epoch != g.Epoch || now.OwnerTerm != g.OwnerTerm {
			return nil, &redoubt.Error{Op: "record that the host has started a new replication stream for group", Object: string(g.ID), Err: errGroupChanged}
		}
		r, _ := runsOf(c, g)
		lowest = max(r.Lowest, run)
		if r.Lowest = lowest; life != nil {
			r.Before = life.Before
		}
		docs, err := runsTable.Put(c, string(g.ID), &r)
		if len(docs) > 0 && docs[0].Version == 0 {
			docs = append(docs, runsTable.Orphans(c)...)
		}
		return docs, err
	}
	if docs, err := decide(s.catalog); len(docs) == 0 {
		return lowest, err
	}
	err = s.node.Amend(ctx, decide)
	return lowest, err
}

// checkDocuments fails if a document that decides what the group's senders may ship cannot be read.
func checkDocuments(c *catalog.Catalog, g *catalog.Group) error {
	_, runsErr := runsTable.Get(c, string(g.ID))
	_, seedingErr := lastSeeding(c, g)
	return cmp.Or(runsErr, seedingErr)
}

// discardCorruptDocuments deletes those of them that are corrupt. An operator's
// resync orders this: the new epoch depends on nothing that they said.
func (r *resyncer) discardCorruptDocuments(ctx context.Context, id redoubt.GroupID) error {
	return r.node.Amend(ctx, func(c *catalog.Catalog) (deletions []catalog.Document, _ error) {
		for _, kind := range []string{runsTable.Kind, seedings.Kind} {
			d := c.Document(kind, string(id))
			if err := document.Check(d); errors.Is(err, redoubt.ErrCorrupt) {
				r.logger.Warn("deleting a corrupt catalog document", "group", id, "err", err)
				d.Body = nil
				deletions = append(deletions, d)
			}
		}
		return deletions, nil
	})
}

// overtaken answers a Hello that would begin a run which is not the newest. It was held up on its
// way, or its host was put back: nothing is concluded from it, and a host that is there comes again.
func (c *handshake) overtaken() (w ship.Welcome, is bool) {
	h := &c.h
	beginsRun, current := h.Run != 0 && !h.Watch, h.UUID == c.g.UUID && h.Epoch == c.g.Epoch
	if !beginsRun || !c.fromHost() || !current {
		return w, false
	}
	r, _ := runsOf(c.catalog, &c.g)
	w = c.welcome(&c.g)
	w.Sealed, w.Run, w.Reason = true, r.Lowest, fmt.Sprintf("the host's connection attempt is out of date: each new replication stream needs a higher number, but it has number %d and the secondary site has already seen %d", h.Run, r.Lowest)
	return w, h.Run <= r.Lowest
}

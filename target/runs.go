package target

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// runsKind is that of the documents that say which deliveries count: one for each group that has used a relay.
const runsKind = "runs"

// runs is the body of such a document.
type runs struct {
	UUID   string          `json:"uuid"`
	Epoch  redoubt.Epoch   `json:"epoch"`
	Lowest ship.Run        `json:"lowest"`
	Before []ship.PastLife `json:"before,omitempty"` // the lives that the source's present one goes on from
}

// runsOf returns what is noted for the group's present epoch.
func runsOf(c *catalog.Catalog, g *catalog.Group) (r runs, ok bool) {
	if json.Unmarshal(c.Document(runsKind, string(g.ID)).Body, &r) != nil || r.UUID != g.UUID || r.Epoch != g.Epoch {
		return runs{UUID: g.UUID, Epoch: g.Epoch}, false
	}
	return r, true
}

// noteRun makes the runs below run void, durably, and returns the lowest that counts. life, if not
// nil, is the source's present one. The caller has passed a barrier.
func (s *Store) noteRun(ctx context.Context, g *catalog.Group, run ship.Run, life *ship.Life) (lowest ship.Run, err error) {
	decide := func(c *catalog.Catalog) ([]catalog.Document, error) {
		doc := c.Document(runsKind, string(g.ID))
		if now, _ := c.Group(g.ID); now.Epoch != g.Epoch || now.OwnerTerm != g.OwnerTerm {
			return nil, &redoubt.Error{Op: "note run of group", Object: string(g.ID), Err: fmt.Errorf("the group changed meanwhile: %w", redoubt.ErrUnavailable)}
		}
		r, _ := runsOf(c, g)
		lowest = max(r.Lowest, run)
		if r.Lowest = lowest; life != nil {
			r.Before = life.Before
		}
		body, err := json.Marshal(r)
		if err != nil || bytes.Equal(body, doc.Body) {
			return nil, err
		}
		doc.Body = body
		if doc.Version == 0 {
			return append(forgottenRuns(c), doc), nil
		}
		return []catalog.Document{doc}, nil
	}
	if docs, err := decide(s.catalog); len(docs) == 0 {
		return lowest, err
	}
	err = s.node.Amend(ctx, decide)
	return lowest, err
}

// forgottenRuns returns what deletes the documents of groups that are gone.
func forgottenRuns(c *catalog.Catalog) (out []catalog.Document) {
	for _, doc := range c.Documents(runsKind) {
		if _, ok := c.Group(redoubt.GroupID(doc.Name)); !ok {
			doc.Body = nil
			out = append(out, doc)
		}
	}
	return out
}

// overtaken answers a Hello that would begin a run which is not the newest. It was held up on its
// way, or its host was put back: nothing is concluded from it, and a host that is there comes again.
func (c *caller) overtaken() (w ship.Welcome, is bool) {
	h := &c.h
	if h.Run == 0 || h.Watch || !c.home() || h.UUID != c.g.UUID || h.Epoch != c.g.Epoch {
		return w, false
	}
	r, _ := runsOf(c.s.catalog, &c.g)
	w = c.s.welcome(&c.g)
	w.Sealed, w.Run, w.Reason = true, r.Lowest, fmt.Sprintf("run %d is not after %d", h.Run, r.Lowest)
	return w, h.Run <= r.Lowest
}

package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// ForgetGroup takes a group out of the catalog that is unprotected and of which no
// node has a point. Result: nil, also if it is not there. What stays is which epochs its
// UUID had: files of nodes may name them yet, and a group that its source makes again
// begins behind them, as one that is protected again does.
//
// ErrState if it is protected or something of it is left; ErrExists if another
// group has its name by now.
type ForgetGroup struct {
	Group redoubt.GroupID
	UUID  string
}

func (c ForgetGroup) kind() kind { return kindForgetGroup }

func (c *ForgetGroup) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.str(&c.UUID, maxName, "uuid")
}

func (c ForgetGroup) check() error { return redoubt.ValidName("group", string(c.Group)) }

func (c ForgetGroup) apply(s *state) (any, error) {
	const op = "forget group"
	g, ok := s.groups[c.Group]
	switch {
	case !ok:
		return nil, nil
	case g.UUID != c.UUID:
		return nil, fail(op, string(c.Group), fmt.Errorf("another group has its name: %w", redoubt.ErrExists), "")
	case !s.vacant(g):
		return nil, fail(op, string(c.Group), fmt.Errorf("it is %s, or a node has points of it: %w", g.State, redoubt.ErrState),
			"first: redoubt group unprotect "+string(c.Group)+" --delete-points, and wait until redoubt status names no node that still deletes")
	}
	delete(s.byUUID, g.UUID)
	delete(s.retain, g.ID)
	s.locks.remove(g.ID)
	delete(s.stands, g.ID)
	delete(s.resized, g.ID)
	delete(s.sectors, g.ID)
	s.forgetPast(g.ID)
	delete(s.groups, g.ID)
	s.writers++
	s.forgotten[g.UUID] = g.Epoch
	return nil, nil
}

// recall has a group that was forgotten begin behind the epochs that it had.
func (s *state) recall(g *Group) {
	had, ok := s.forgotten[g.UUID]
	if !ok {
		return
	}
	delete(s.forgotten, g.UUID)
	g.Epoch = had + 1
	g.Lineage, g.Committed = redoubt.Lineage{{Epoch: g.Epoch}}, redoubt.Position{Epoch: g.Epoch}
	s.stands[g.ID] = &Standing{Anew: g.Epoch, Erased: g.Epoch}
}

// Forgotten reports whether a group of this UUID was forgotten, and has not come back.
func (c *Catalog) Forgotten(uuid string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.forgotten[uuid] != 0
}

func (cd *coder) forgotten(uuid *string, last *redoubt.Epoch) {
	cd.str(uuid, maxName, "uuid")
	cd.epoch(last)
}

func (w *snapshotWriter) forgotten(s *state) {
	for _, uuid := range slices.Sorted(maps.Keys(s.forgotten)) {
		had := s.forgotten[uuid]
		w.record(recForgotten, func(cd *coder) { cd.forgotten(&uuid, &had) })
	}
}

func (s *state) loadForgotten(cd *coder) {
	var uuid string
	var had redoubt.Epoch
	cd.forgotten(&uuid, &had)
	if had == 0 || s.forgotten[uuid] != 0 || s.byUUID[uuid] != "" {
		cd.bad("the record of a group removed with redoubt group forget is invalid")
	}
	s.forgotten[uuid] = had
}

// forgetPast takes away what is noted of a group's points and of its source.
func (s *state) forgetPast(id redoubt.GroupID) {
	delete(s.gaps, id)
	delete(s.cuts, id)
	delete(s.marks, id)
	delete(s.checks, id)
	delete(s.verified, id)
	delete(s.bindings, id)
	delete(s.lives, id)
	delete(s.jobs, id)
}

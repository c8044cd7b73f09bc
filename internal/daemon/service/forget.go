package service

import (
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// explainForget says which of its causes a refusal of group forget has. The catalog's own text
// names them all, and cannot change, because nodes of different versions must agree on it.
func explainForget(c *catalog.Catalog, id redoubt.GroupID, err error) error {
	g, ok := c.Group(id)
	if !ok || !errors.Is(err, redoubt.ErrState) {
		return err
	}
	why, hint := "the group still has recovery points", fmt.Sprintf("first delete the recovery points: redoubt group unprotect %s --delete-points", id)
	switch {
	case g.State != catalog.StateUnprotected:
		why = fmt.Sprintf("the group is still in use (%s)", g.State)
		hint = fmt.Sprintf("first unprotect the group and delete its recovery points: redoubt group unprotect %s --delete-points", id)
	case len(c.Standing(id).Left) > 0:
		why, hint = "the group's recovery points are still being deleted", fmt.Sprintf("try again when `redoubt status %s` shows that all nodes have finished deleting", id)
	}
	return &redoubt.Error{Op: "forget group", Object: string(id), Err: fmt.Errorf("%s: %w", why, redoubt.ErrState), Hint: hint}
}

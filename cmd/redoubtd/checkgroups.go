package main

import (
	"fmt"
	"log/slog"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/journald"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// checkGroups refuses a configuration whose groups could not be opened. What is wrong
// with a group that the running daemon does not serve either must not hold up a new
// program or configuration for the others: it is a warning.
func checkGroups(cfg *config.Config, running *adminv1.GetStatusResponse) error {
	if cfg.Source == nil {
		return nil
	}
	failed := failedGroups(running)
	for _, g := range failed {
		fmt.Fprintf(journald.Stderr(slog.LevelWarn), "warning: group %s was not checked, because the running daemon cannot open it; run redoubt status %s for details\n", g, g)
	}
	return groups.Check(cfg, failed...)
}

// failedGroups returns the groups that the running daemon could not open.
func failedGroups(st *adminv1.GetStatusResponse) (names []string) {
	for _, g := range st.GetGroups() {
		if g.GetRole() == states.RoleSource && (g.GetState() == states.Failed || g.GetState() == states.Copy) {
			names = append(names, g.GetId())
		}
	}
	return names
}

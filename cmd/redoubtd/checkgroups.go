package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/journald"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// checkGroups refuses a configuration whose groups could not be opened. What is wrong
// with a group that the running daemon does not serve either must not hold up a new
// program or configuration for the others: it is a warning.
func checkGroups(cfg *config.Config) error {
	if cfg.Source == nil {
		return nil
	}
	failed := failedGroups(cfg.AdminSocket())
	for _, g := range failed {
		fmt.Fprintf(journald.Stderr(slog.LevelWarn), "warning: group %s was not checked, because the running daemon cannot open it; run redoubt status %s for details\n", g, g)
	}
	return groups.Check(cfg, failed...)
}

// failedGroups asks the daemon that runs, if there is one, which groups it could not open.
func failedGroups(socket string) (names []string) {
	c, err := admin.Dial("unix:"+socket, nil)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil
	}
	for _, g := range st.GetGroups() {
		if g.GetRole() == states.RoleSource && (g.GetState() == states.Failed || g.GetState() == states.Copy) {
			names = append(names, g.GetId())
		}
	}
	return names
}

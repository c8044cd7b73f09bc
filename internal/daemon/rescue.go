package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// RunRescue implements rescue.RunDaemon.
func RunRescue(ctx context.Context, cfg *config.Config, log *slog.Logger,
	tenant func(redoubt.GroupID, source.Premises) source.Tenant, work func(context.Context, rescue.Daemon) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	result := context.Canceled
	m := thisMachine()
	m.StateDir, m.Fstab, m.Tenant = filepath.Join(cfg.RunDir, "state"), "", tenant
	m.rescue = func(ctx context.Context, src *sourceRole) {
		defer stop()
		result = work(ctx, rescue.Daemon{Groups: src.node.groups, Call: src.site.Call})
	}
	err := Run(ctx, m, cfg, log)
	if result == nil { // The disks are complete, and nothing else of this daemon is kept.
		return nil
	}
	return cmp.Or(err, result)
}

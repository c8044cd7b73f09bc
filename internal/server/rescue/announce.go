package rescue

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// announceShutdown gives the server the grace period of a reboot. last is the position that its disks are at.
func (r *restore) announceShutdown(ctx context.Context, last redoubt.Position) {
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	if err := (server.Announcement{Group: r.was.Group, LastPoint: last}).SendShutdown(ctx, r.Call); err != nil {
		r.Log.Warn("cannot announce the restart, so the secondary site may report the server as lost", "err", err)
	}
}

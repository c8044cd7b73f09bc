package daemon

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
)

// clientCheck is the check that a job makes before it cuts off a group's clients.
type clientCheck = func(ctx context.Context, id redoubt.GroupID, accepted []string) error

// viaService lets a role use a check of the service. The roles start first, so a job that continues
// after a restart may have to wait for the service.
func (n *node) viaService(check func(*service.Service, context.Context, redoubt.GroupID, []string) error) clientCheck {
	return func(ctx context.Context, id redoubt.GroupID, accepted []string) error {
		for range uptime.NowAndEvery(ctx, 50*time.Millisecond) {
			if s := n.service.Load(); s != nil {
				return check(s, ctx, id, accepted)
			}
		}
		return ctx.Err()
	}
}

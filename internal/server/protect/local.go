package protect

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/server/track"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Local returns the Installer of this computer.
func Local() Installer { return local{} }

type local struct{}

func (local) Probe() error { return track.Probe() }

func (local) Install(ctx context.Context, c *config.Config) error { return services.Install(ctx, c) }

func (local) Uninstall(ctx context.Context, c *config.Config) error {
	if err := track.Remove(server.PinDir(c.RunDir)); err != nil {
		return err
	}
	return services.Uninstall(ctx, c)
}

func (local) Run(ctx context.Context, input string, command ...string) (string, error) {
	return bootcheck.Run(ctx, input, command...)
}

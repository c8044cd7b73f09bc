package daemon

import (
	"context"
	"fmt"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// CheckServerAtBoot powers off a protected server that has failed over. dataDir is used if the
// configuration cannot be read.
func CheckServerAtBoot(configPath, dataDir string) error {
	cfg, err := config.Load(configPath)
	if err == nil {
		dataDir = cfg.DataDir
	}
	connect := func() (rpc.CallFunc, error) {
		if err != nil {
			return nil, err
		}
		return connectAtBoot(cfg)
	}
	return services.BootCheck{DataDir: dataDir, Computer: hardware.System{}, Connect: connect, Console: os.Stdout}.Run(context.Background())
}

// connectAtBoot prepares calls to the secondary site. Its connections end with the process.
func connectAtBoot(cfg *config.Config) (rpc.CallFunc, error) {
	if cfg.Source == nil {
		return nil, &redoubt.Error{Op: "read source.targets in the configuration", Err: redoubt.ErrNotFound, Hint: "run redoubt join"}
	}
	cred, err := loadIdentity(cfg)
	if err != nil {
		return nil, err
	}
	return dialOwnSite(cfg, netmux.Direct, cred).Call, nil
}

// RunServerStep runs a step of a protected server's shutdown or boot. It needs no configuration, whose
// file system may not be mounted.
func RunServerStep(step, runDir, dataDir string) error {
	steps := reboot.Steps{RunDir: runDir, DataDir: dataDir, Console: os.Stdout}
	switch step {
	case "prepare":
		shuttingDown, stopped := services.AwaitApplications(context.Background())
		if !shuttingDown {
			return nil
		}
		return steps.Prepare(stopped)
	case "save":
		return steps.Save()
	case "resume":
		return steps.Resume()
	}
	return fmt.Errorf("unknown step %q: %w", step, redoubt.ErrInvalid)
}

package services

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
)

const (
	// OrderFlag makes redoubtd the helper of package remote.
	OrderFlag = "server-order"
	// OrderUnit runs that helper. It must not match redoubt-server-*, which Uninstall stops.
	OrderUnit = "redoubt-order.service"
)

// StartOrder has systemd start OrderUnit with the program and the configuration of the calling daemon.
func StartOrder(ctx context.Context) error {
	daemon := daemonUnit()
	pid, err := query(ctx, "show", "--property=MainPID", "--value", daemon)
	if err != nil {
		return err
	} else if strings.TrimSpace(pid) != strconv.Itoa(os.Getpid()) { // the helper would act for another daemon
		return &redoubt.Error{Op: "manage the server's services", Err: fmt.Errorf("this daemon was not started by %s: %w", daemon, redoubt.ErrState),
			Hint: "stop the daemon, and run systemctl start " + daemon}
	}
	program, configPath, err := commandOf(ctx, daemon)
	if err != nil {
		return err
	}
	_, err = runSystemd(ctx, "systemd-run", "--unit="+OrderUnit, "--description=Redoubt's change of this server's protection, on the secondary site's request",
		"--quiet", "--collect", "--property=RuntimeMaxSec=1h", "--property=LimitMEMLOCK=infinity",
		program, "--config", strings.ReplaceAll(configPath, "$", "$$"), "--"+OrderFlag)
	return err
}

// OrderRuns reports whether OrderUnit exists. systemd forgets it when the helper has exited.
func OrderRuns(ctx context.Context) (bool, error) {
	if err := requireSystemd(); err != nil {
		return false, err
	}
	state, err := query(ctx, "show", "--property=LoadState", "--value", OrderUnit)
	return strings.TrimSpace(state) == "loaded", err
}

// BesideNode reports whether this computer has a second daemon, so that it is both a host and a node.
func BesideNode() bool {
	_, _, ok := setup.Pair()
	return ok
}

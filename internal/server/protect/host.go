// Package protect starts and ends the protection of the server that it runs on. Each step can be
// repeated, so a second run completes an interrupted one.
package protect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Operator is the person or script that has run a command.
type Operator interface {
	Say(format string, v ...any)
	Warn(warnings ...string)
	Progress(what string, done, total uint64) // in bytes
	// Agrees reports whether the command may do what it has just described.
	Agrees(ctx context.Context) bool
}

// Installer changes the computer's kernel, services and boot files.
type Installer interface {
	// Probe returns an error unless the kernel can track writes.
	Probe() error
	Install(context.Context, *config.Config) error
	Uninstall(context.Context, *config.Config) error
	Run(ctx context.Context, input string, command ...string) (string, error)
}

// Host is a server and its daemon. It is for one goroutine.
type Host struct {
	Operator
	Installer
	System  hardware.System
	Config  *config.Config // Check also works if it is nil
	Daemon  adminv1connect.AdminServiceClient
	Timeout time.Duration // of each call, and of each wait for the daemon; 0: none
}

func ask[Req, Resp any](ctx context.Context, h *Host, call func(context.Context, Req) (Resp, error), req Req) (Resp, error) {
	if h.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.Timeout)
		defer cancel()
	}
	return call(ctx, req)
}

// serverGroup returns the group that is this server, or nil.
func serverGroup(c *adminv1.GetConfigResponse) *adminv1.ConfiguredGroup {
	i := slices.IndexFunc(c.GetGroups(), func(g *adminv1.ConfiguredGroup) bool { return g.Settings[config.KeyCaptureServer].GetValue() == "true" })
	if i < 0 {
		return nil
	}
	return c.Groups[i]
}

func (h *Host) status(ctx context.Context, group redoubt.GroupID) (*adminv1.Group, error) {
	st, err := ask(ctx, h, h.Daemon.GetStatus, &adminv1.GetStatusRequest{Group: string(group)})
	if err != nil {
		return nil, err
	} else if len(st.Groups) == 0 {
		return nil, &redoubt.Error{Op: "find group", Object: string(group), Err: redoubt.ErrNotFound, Hint: "run redoubt server protect again"}
	}
	return st.Groups[0], nil
}

func (h *Host) restartDaemon(ctx context.Context) error {
	_, err := h.Run(ctx, "", "systemctl", "try-restart", "redoubtd.service")
	return err
}

// operation is what a command does, for its errors.
type operation string

const (
	protecting operation = "protect this server"
	releasing  operation = "release this server"
)

func (op operation) refuse(condition error, hint, format string, v ...any) error {
	return &redoubt.Error{Op: string(op), Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), condition), Hint: hint}
}

func (op operation) failedOver(group redoubt.GroupID) error {
	return op.refuse(redoubt.ErrFenced, "first fail back, or run at the secondary site: redoubt failover cancel "+string(group), "the server has failed over")
}

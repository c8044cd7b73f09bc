package main

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
)

const runningTimeout = 5 * time.Second

// runningStatus returns the status of the running daemon, or nil if none responds.
func runningStatus(socket string) *adminv1.GetStatusResponse {
	c, err := admin.Dial("unix:"+socket, nil)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), runningTimeout)
	defer cancel()
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil
	}
	return st
}

// checkRunningVersion refuses a reload that would skip a release, because this program would then
// refuse the rest of the site. running may be nil.
func checkRunningVersion(socket string, running *adminv1.GetStatusResponse) error {
	ctx, cancel := context.WithTimeout(context.Background(), runningTimeout)
	defer cancel()
	if running == nil {
		return nil
	}
	return oldpeer.CheckRunning(ctx, socket, running.GetNode().GetVersion())
}

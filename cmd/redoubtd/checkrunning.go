package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/version"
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
	reported := running.GetNode().GetVersion()
	if running == nil || !oldpeer.TooOld(ctx, socket, reported) {
		return nil
	}
	text := fmt.Sprintf("the running redoubtd has version %s, and version %s can replace only %s or later while it runs", reported, version.Current(), version.OldestPeer())
	return &redoubt.Error{Op: "reload", Err: redoubt.NewRemoteError(text, version.ErrTooOld),
		Hint: fmt.Sprintf("upgrade the whole site to %s first, one release at a time; or stop redoubtd on every computer, upgrade them all and start them again; see %s", version.OldestPeer(), oldpeer.Guide)}
}

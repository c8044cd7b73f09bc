package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// answerTimeout is what a call may take beyond the time for which the agent was asked to wait.
const answerTimeout = 30 * time.Second

// Client is a daemon's connection to the agent.
type Client struct {
	Socket string // default DefaultSocket
	Owner  string // tells the daemons of one user apart, and stays across restarts: the run directory
}

// Sync replaces the daemon's list of shares. Initiators of a share that is left out are logged out.
// It returns when no share is Starting or Removing, or else after wait, with the status of each share
// in the list and of each that is still being removed. Calls for one owner must not overlap.
// Without time to wait, the sessions are those that the agent read after the previous call.
func (c Client) Sync(ctx context.Context, shares []Share, wait time.Duration) ([]Status, error) {
	return c.call(ctx, request{Version: version, Owner: c.Owner, Shares: shares, Wait: wait})
}

// Check returns an error if this computer cannot share disks, such as one that names a missing kernel module.
func (c Client) Check(ctx context.Context) error {
	_, err := c.call(ctx, request{Version: version, Check: true})
	return err
}

func (c Client) call(ctx context.Context, req request) ([]Status, error) {
	ctx, cancel := context.WithTimeout(ctx, req.Wait+answerTimeout)
	defer cancel()
	unavailable := func(err error, hint string) error {
		return &redoubt.Error{Op: "call the iSCSI agent", Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, cmp.Or(ctx.Err(), err)), Hint: hint}
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", cmp.Or(c.Socket, DefaultSocket))
	if err != nil {
		return nil, unavailable(err, "run `systemctl start redoubt-share.socket`")
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var r response
	if err = json.NewEncoder(conn).Encode(req); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&r)
	}
	if err != nil {
		return nil, unavailable(err, "for details, run `journalctl -u redoubt-share`")
	}
	if r.Error != "" {
		return nil, &redoubt.Error{Op: "call the iSCSI agent", Err: errors.New(r.Error), Hint: r.Hint}
	}
	return r.Shares, nil
}

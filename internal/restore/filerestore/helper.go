package filerestore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/socketpair"
)

const (
	// HelperArgument makes redoubtd call ServeHelper.
	HelperArgument = "restore-helper"
	helperSocket   = "/run/redoubt-restore.sock"
)

// The daemon sends its helper one order in JSON, and gets one result. Closing the connection cancels the order.
type (
	order struct {
		AdminSocket string
		Request     *adminv1.RestoreFilesRequest
	}
	result struct {
		Response        *adminv1.RestoreFilesResponse
		Op, Error, Hint string
		Reason          admin.Reason
	}
)

// ServeHelper carries out one order.
func ServeHelper(conn io.ReadWriter) error {
	o := order{Request: &adminv1.RestoreFilesRequest{}}
	if err := json.NewDecoder(conn).Decode(&o); err != nil {
		return err
	}
	c, err := admin.Dial("unix:"+o.AdminSocket, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _, _ = io.Copy(io.Discard, conn); cancel() }()
	var r result
	if r.Response, err = restoreForSite(ctx, c, o.Request); err != nil {
		operations, cause := errtext.Split(err)
		r.Op, r.Error, r.Hint, r.Reason = operations, cause.Error(), redoubt.Hint(err), admin.ReasonOf(err)
	}
	return json.NewEncoder(conn).Encode(r)
}

// RunHelper has a helper carry out a restore that the site has ordered. systemd starts the helper.
// Without its socket unit, the helper is a child of this process.
func RunHelper(ctx context.Context, adminSocket string, request *adminv1.RestoreFilesRequest) (*adminv1.RestoreFilesResponse, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", helperSocket)
	if err != nil {
		if conn, err = startChild(); err != nil {
			return nil, &redoubt.Error{Op: "start the helper that restores files", Err: err, Hint: "run `systemctl start redoubt-restore.socket` on the host"}
		}
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var r result
	if err = json.NewEncoder(conn).Encode(order{adminSocket, request}); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if err != nil {
		return nil, &redoubt.Error{Op: "restore files of", Object: request.Group, Err: fmt.Errorf("the helper on the host has stopped: %w", err), Hint: "run `journalctl -t redoubtd` on the host"}
	}
	if r.Response != nil {
		return r.Response, nil
	}
	condition := redoubt.ErrFailed
	for _, c := range []error{redoubt.ErrNotFound, redoubt.ErrState, redoubt.ErrInvalid, redoubt.ErrCorrupt, redoubt.ErrDenied, redoubt.ErrUnavailable} {
		if admin.ReasonOf(c) == r.Reason {
			condition = c
		}
	}
	return nil, &redoubt.Error{Op: cmp.Or(r.Op, "restore files of "+request.Group), Err: redoubt.NewRemoteError(r.Error, condition), Hint: r.Hint}
}

func startChild() (net.Conn, error) {
	if allowed, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_CHOWN, 0, 0, 0); allowed != 1 {
		return nil, fmt.Errorf("%s is not available, and the daemon may not set the owners of files: %w", helperSocket, redoubt.ErrState)
	}
	conn, theirs, err := socketpair.ForChild()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	child := &exec.Cmd{Path: "/proc/self/exe", Args: []string{"redoubtd", HelperArgument}, Stdin: theirs, Stderr: os.Stderr}
	if err := child.Start(); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go func() { _ = child.Wait() }() // a failure closes the connection
	return conn, nil
}

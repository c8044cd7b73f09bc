// Package remote protects and releases a whole server on behalf of the secondary site.
//
// The daemon cannot do that itself: its sandbox forbids writing units and boot files and loading
// eBPF programs, and both operations restart it. So it writes the request into a file in its run
// directory, and has systemd start "redoubtd --server-order" as a transient unit. That helper checks
// the host's permission again, runs package protect as the local commands do, and adds the result to
// the file. Nothing is installed for this, and the daemon's sandbox stays as it is.
//
// The unit has a fixed name, so one order runs at a time. An order without a result whose unit is
// gone was interrupted. It is not resumed, but it can be repeated like the commands.
package remote

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const poll = 500 * time.Millisecond

// Server is the daemon's side. It is safe for concurrent use.
type Server struct {
	cfg     *config.Config
	log     *slog.Logger
	start   func(context.Context) error
	running func(context.Context) (bool, error)

	mu sync.Mutex // held while the file is read or an order is started
}

// New returns the Server of a daemon with the role source. It starts nothing.
func New(cfg *config.Config, log *slog.Logger) *Server {
	return &Server{cfg: cfg, log: log, start: services.StartOrder, running: services.OrderRuns}
}

// Protect starts to protect the server, or returns the result of a dry run. by names who asks.
func (s *Server) Protect(ctx context.Context, by string, q *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	o := &order{DryRun: q.GetDryRun(), Group: q.GetGroup(), Exclude: q.GetExclude(), Interval: q.GetInterval(), Labels: q.GetLabels(), Accept: q.GetAccept(), NoFix: q.GetNoFix()}
	if i := slices.IndexFunc(o.Exclude, func(disk string) bool { return strings.Contains(disk, "/") }); i >= 0 {
		return nil, s.refuse(o, redoubt.ErrInvalid, "use the kernel's name of the disk, such as sdb", "the secondary site cannot name a path on the host (%q)", o.Exclude[i])
	}
	return s.submit(ctx, by, o, q.GetName()+q.GetCapture() != "" || q.GetCancel())
}

// Release is like Protect, but ends the protection.
func (s *Server) Release(ctx context.Context, by string, q *adminv1.ReleaseMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	return s.submit(ctx, by, &order{Release: true, DryRun: q.GetDryRun()}, q.GetName() != "" || q.GetCancel())
}

func (s *Server) refuse(o *order, is error, hint, format string, v ...any) error {
	return &redoubt.Error{Op: o.op(), Object: s.cfg.Name, Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), is), Hint: hint}
}

func (s *Server) submit(ctx context.Context, by string, o *order, hasVMFields bool) (*adminv1.ProtectMachineResponse, error) {
	if err := s.cfg.CheckRemoteServer(o.op()); err != nil {
		return nil, err
	}
	if hasVMFields {
		return nil, s.refuse(o, redoubt.ErrInvalid, "omit name, capture and cancel", "the request has fields that apply only to a VM")
	}
	o.ID = rand.Text()
	if err := until(ctx, func() (bool, error) { return s.tryStart(ctx, o) }); err != nil {
		return nil, err
	}
	if !o.DryRun {
		s.log.Info("started to "+o.op()+" on a remote request", "by", by)
		return &adminv1.ProtectMachineResponse{}, nil
	}
	var r *result
	err := until(ctx, func() (bool, error) {
		latest, err := s.latest(ctx)
		if err != nil {
			return false, err
		} else if latest == nil || latest.ID != o.ID {
			return false, s.refuse(o, redoubt.ErrUnavailable, "try again", "another request for the server has replaced this one")
		}
		r = latest.Result
		return r != nil, nil
	})
	if err != nil {
		return nil, err
	} else if r.Problem != "" {
		return nil, s.refuse(o, r.condition(), r.Hint, "%s", r.Problem)
	}
	return &adminv1.ProtectMachineResponse{Notes: r.Notes, Warnings: r.Warnings, NeedsAccept: r.NeedsAccept}, nil
}

// until polls until done returns true or an error.
func until(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := uptime.Sleep(ctx, poll); err != nil {
			return err
		}
	}
}

// tryStart returns false while the helper is busy with a dry run, or is about to exit.
func (s *Server) tryStart(ctx context.Context, o *order) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if busy, err := s.running(ctx); err != nil {
		return false, err
	} else if busy {
		other, err := readOrder(s.cfg)
		if other != nil && !other.DryRun && other.Result == nil {
			err = s.refuse(o, redoubt.ErrState, "wait for it to finish, and try again", "an earlier request to %s %s is still running", other.op(), s.cfg.Name)
		}
		return false, err
	}
	if err := o.write(s.cfg); err != nil {
		return false, err
	}
	// A start that is cut short may succeed all the same, so it ignores the cancellation of ctx.
	if err := s.start(context.WithoutCancel(ctx)); err != nil {
		removeOrder(s.cfg)
		return false, err
	}
	return true, nil
}

// latest returns the last order since the boot, or nil. It lacks a result only if it is running.
func (s *Server) latest(ctx context.Context) (*order, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, err := readOrder(s.cfg)
	if o == nil || o.Result != nil {
		return o, err
	}
	if runs, err := s.running(ctx); runs || err != nil {
		return o, err
	}
	if o, err = readOrder(s.cfg); o == nil || o.Result != nil { // It has just finished.
		return o, err
	}
	o.finish(s.cfg, &result{}, s.refuse(o, redoubt.ErrFailed, "try again; for details, run journalctl -u "+services.OrderUnit+" on "+s.cfg.Name, "the operation was interrupted"))
	return o, o.write(s.cfg)
}

// Describe reports whether the server is protected, and what has become of the last request.
func (s *Server) Describe(ctx context.Context) *adminv1.InventoryMachine {
	out := &adminv1.InventoryMachine{Name: s.cfg.Name, Protection: states.MachineUnprotected}
	o, orderErr := s.latest(ctx) // first, so that the record is not older than the result
	record, err := server.ReadRecord(s.cfg.DataDir)
	if record != nil {
		out.Protection, out.Group, out.Capture = states.MachineProtected, string(record.Group), config.CaptureSnapshot
	}
	busy, failed := states.MachineProtecting, states.MachineFailed
	if o != nil && o.Release {
		busy, failed = states.MachineReleasing, states.MachineReleaseFailed
	}
	switch err = cmp.Or(err, orderErr); {
	case err != nil:
		out.Protection, out.Problem, out.Hint = states.MachineBlocked, errtext.Describe(err), redoubt.Hint(err)
	case o == nil || o.DryRun:
	case o.Result == nil:
		out.Protection = busy
	case o.Result.Protected != (record != nil): // A command on the host has changed it since.
	case o.Result.Problem != "":
		out.Protection, out.Problem, out.Hint = failed, o.Result.Problem, o.Result.Hint
		fallthrough
	default:
		out.Warnings = o.Result.Warnings
	}
	return out
}

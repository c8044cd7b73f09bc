package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// suspendWait bounds how long a daemon that shuts down waits for a step that cannot be
	// interrupted. A move survives being killed at any step.
	suspendWait = 2 * time.Second
	// resumeAttempts is how often a move is tried after a restart. The first attempt may find a
	// copy that QEMU has not yet reported as failed.
	resumeAttempts = 3
	maxReportLines = 100
)

// errSuspended interrupts a move without cancelling it, so that the next daemon continues it.
var errSuspended = errors.New("redoubtd is shutting down")

// Remote lists, protects and releases the machines of this host on behalf of the secondary site. It runs in
// the daemon, and uses the daemon's admin socket exactly as "redoubt vm protect" does. Requests
// cannot name paths or arbitrary settings: the host chooses where the images go.
//
// It runs one move at a time, because each plan counts on the space that is free when it is made.
// It is safe for concurrent use.
type Remote struct {
	cfg     *config.Config
	virt    hypervisor.Hypervisor
	log     *slog.Logger
	ctx     context.Context
	suspend context.CancelCauseFunc

	mu      sync.Mutex
	running *attempt
	latest  map[string]*attempt // by machine; only attempts that recorded a plan
}

// NewRemote returns the Remote of a daemon with the role source. It starts nothing.
func NewRemote(cfg *config.Config, h hypervisor.Hypervisor, log *slog.Logger) *Remote {
	r := &Remote{cfg: cfg, virt: h, log: log, latest: map[string]*attempt{}}
	r.ctx, r.suspend = context.WithCancelCause(context.Background())
	return r
}

func recordsOf(cfg *config.Config) string { return filepath.Join(cfg.DataDir, "moves") }

// daemonHost returns a Host for use inside the daemon. It cannot call the daemon.
func daemonHost(cfg *config.Config, h hypervisor.Hypervisor, report Reporter) *Host {
	return &Host{hypervisor: h, virt: libvirt.New(cfg.Libvirt.Socket), report: report, records: recordsOf(cfg), runDir: filepath.Clean(cfg.RunDir), program: installedClient}
}

// withHost runs do with a Host that can call the daemon.
func (r *Remote) withHost(report Reporter, do func(*Host) error) (err error) {
	h := daemonHost(r.cfg, r.virt, report)
	if h.daemon, err = admin.Dial("unix:"+r.cfg.AdminSocket(), nil); err != nil {
		return err
	}
	defer h.daemon.Close()
	return do(h)
}

// installedClient returns the program redoubt that belongs to this daemon.
func installedClient() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), "redoubt")); err == nil {
		return path, nil
	}
	return exec.LookPath("redoubt")
}

func (r *Remote) allowHint(way direction) string {
	return "on " + r.cfg.Name + ", set libvirt.allow_remote_protect to true in redoubtd.yaml and run systemctl reload redoubtd; or run redoubt vm " + string(way) + " there as root"
}

// permit refuses what the host has not allowed. A release needs both of its permissions: the one
// for VMs alone was given to start their protection, and not to end it.
func (r *Remote) permit(way direction, name string) error {
	op := string(way) + " VM"
	if !r.cfg.Libvirt.AllowRemoteProtect {
		return &redoubt.Error{Op: op, Object: name, Hint: r.allowHint(way),
			Err: fmt.Errorf("host %s does not allow the secondary site to %s its VMs: %w", r.cfg.Name, way, redoubt.ErrDenied)}
	} else if way == release {
		return r.cfg.CheckRemoteProtect(op, name)
	}
	return nil
}

// Protect starts to protect a machine, and returns once the plan is on disk. by names who asks.
func (r *Remote) Protect(ctx context.Context, by string, q *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	o := Options{Group: q.GetGroup(), Labels: q.GetLabels(), DryRun: q.GetDryRun(), Capture: q.GetCapture(), Interval: q.GetInterval(), by: by}
	if len(q.GetExclude()) > 0 {
		o.Exclude = q.GetExclude()
	}
	return r.answer(ctx, newAttempt(q.GetName(), protect), o, q.GetCancel())
}

// Release is like Protect, but ends the machine's protection.
func (r *Remote) Release(ctx context.Context, by string, q *adminv1.ReleaseMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	return r.answer(ctx, newAttempt(q.GetName(), release), Options{DryRun: q.GetDryRun(), by: by}, q.GetCancel())
}

func (r *Remote) answer(ctx context.Context, a *attempt, o Options, cancel bool) (*adminv1.ProtectMachineResponse, error) {
	invalid := func(why, hint string) error {
		return &redoubt.Error{Op: string(a.way) + " VM", Object: a.name, Err: fmt.Errorf("%s: %w", why, redoubt.ErrInvalid), Hint: hint}
	}
	err := cmp.Or(r.permit(a.way, a.name), config.CheckLabels("labels", o.Labels))
	switch {
	case err != nil:
	case a.name == "":
		err = invalid("the VM's name is missing", "run redoubt vm list --all to see the VMs")
	case o.DryRun && cancel:
		err = invalid("a cancellation has no dry run", "ask for only one of the two")
	case cancel:
		err = r.cancel(ctx, a)
	case o.DryRun:
		err = r.withHost(a, func(h *Host) error { return h.move(ctx, a.name, o, a.way) })
	default:
		err = r.begin(ctx, a, o)
	}
	if err != nil {
		return nil, err
	}
	now := a.snapshot()
	return &adminv1.ProtectMachineResponse{Notes: now.notes, Warnings: now.warnings}, nil
}

// begin starts a move, and waits until it is recorded or refused.
func (r *Remote) begin(ctx context.Context, a *attempt, o Options) error {
	recorded := make(chan struct{})
	o.recorded = func() {
		r.remember(a)
		close(recorded)
	}
	if err := r.start(a, func(ctx context.Context, h *Host) error { return h.move(ctx, a.name, o, a.way) }); err != nil {
		return err
	}
	select {
	case <-recorded:
		r.log.Info("started to "+string(a.way)+" a VM on a remote request", "vm", a.name, "by", o.by)
		return nil
	case <-a.ended:
		return a.snapshot().err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// current returns the attempt that is running, or nil.
func (r *Remote) current() *attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running
}

func (r *Remote) remember(a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest[a.name] = a
}

// start runs do in the background, unless another move is running.
func (r *Remote) start(a *attempt, do func(context.Context, *Host) error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ctx.Err() != nil:
		return &redoubt.Error{Op: string(a.way) + " VM", Object: a.name, Err: fmt.Errorf("%w: %w", errSuspended, redoubt.ErrUnavailable), Hint: "try again when it is running"}
	case r.running != nil:
		return refusal("wait for that move to finish; redoubt vm list --host "+r.cfg.Name+" shows its progress", "host %s is already moving the disks of VM %s", r.cfg.Name, r.running.name)
	}
	var ctx context.Context
	ctx, a.interrupt = context.WithCancel(r.ctx)
	r.running = a
	go func() {
		defer close(a.ended)
		defer a.interrupt()
		err := r.withHost(a, func(h *Host) error { return do(ctx, h) })
		a.update(func(p *progress) { p.err = err })
		r.mu.Lock()
		recorded := r.latest[a.name] == a
		if !recorded && err == nil && a.way == release { // What an earlier attempt has reported no longer applies.
			delete(r.latest, a.name)
		}
		r.running = nil
		r.mu.Unlock()
		switch {
		case recorded && err == nil:
			r.log.Info("finished moving the disks of a VM", "vm", a.name, "warnings", a.snapshot().warnings)
		case recorded && ctx.Err() == nil:
			r.log.Error("cannot "+string(a.way)+" a VM", "vm", a.name, "err", err, "hint", redoubt.Hint(err))
		}
	}()
	return nil
}

// cancel interrupts the machine's move if it is running, and removes what the move has created.
func (r *Remote) cancel(ctx context.Context, a *attempt) error {
	running := r.current()
	if running.moves(a.name) {
		running.interrupt()
		select {
		case <-running.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err := r.withHost(a, func(h *Host) error {
		return h.withMover(ctx, a.name, Options{}, func(m *mover, _ *libvirt.Domain) error {
			switch finished := m.Plan == nil && running.moves(a.name) && running.snapshot().err == nil; {
			case finished && running.way == release:
				return refusal("to protect it again, run redoubt vm protect "+shell.Word(a.name), "VM %s is already released", a.name)
			case finished:
				return refusal("to move its disks back, run redoubt vm release "+shell.Word(a.name)+" on its host", "VM %s already uses its protected disks", a.name)
			case m.Plan == nil:
				return nil
			case m.Plan.By == "":
				return m.startedLocally()
			}
			return m.cancel(context.WithoutCancel(ctx))
		})
	})
	if err == nil {
		r.mu.Lock()
		delete(r.latest, a.name)
		r.mu.Unlock()
	}
	return err
}

// Run continues the moves that were unfinished when the previous daemon ended. When ctx is done,
// it suspends the running move and returns. The daemon's admin socket must be served meanwhile.
func (r *Remote) Run(ctx context.Context) {
	r.resumeAll(ctx)
	<-ctx.Done()
	r.suspend(errSuspended)
	running := r.current()
	if running != nil {
		select {
		case <-running.ended:
		case <-time.After(suspendWait):
		}
	}
}

func (r *Remote) resumeAll(ctx context.Context) {
	records, _ := guardedRecords(recordsOf(r.cfg)) // The folder is missing until the first move.
	for _, uuid := range slices.Sorted(maps.Keys(records)) {
		rec := records[uuid]
		if rec.Plan == nil || rec.Plan.By == "" || rec.Plan.Cancelled || r.permit(rec.Plan.Direction, rec.Name) != nil {
			continue
		}
		a := newAttempt(rec.Name, rec.Plan.Direction)
		err := r.start(a, func(ctx context.Context, h *Host) error {
			r.remember(a)
			return resume(ctx, h, rec)
		})
		if err != nil { // A new request came first. The listing shows this move as failed.
			continue
		}
		select {
		case <-a.ended:
		case <-ctx.Done():
			return
		}
	}
}

// resume continues a recorded move. It waits for libvirt, which starts after the daemon at boot.
func resume(ctx context.Context, h *Host, rec record) error {
	delay := backoff.Delay{Min: time.Second, Max: time.Minute}
	for failures := 0; ; {
		unfinished := true
		err := h.withMover(ctx, rec.Name, Options{by: rec.Plan.By}, func(m *mover, d *libvirt.Domain) (err error) {
			if m.Plan != nil { // It may have been finished or cancelled on the host meanwhile.
				err = m.run(ctx, d, rec.Plan.Direction)
			}
			unfinished = m.Plan != nil
			return err
		})
		if !errors.Is(err, redoubt.ErrUnavailable) {
			failures++
		}
		if retry := err != nil && unfinished && failures < resumeAttempts; !retry || delay.Wait(ctx) != nil {
			return err
		}
	}
}

// attempt is one run of a move. It is the move's Reporter.
type attempt struct {
	name      string
	way       direction
	interrupt context.CancelFunc
	ended     chan struct{}

	mu  sync.Mutex
	now progress
}

type progress struct {
	notes, warnings []string
	done, total     uint64 // bytes
	err             error
}

func newAttempt(name string, way direction) *attempt {
	return &attempt{name: name, way: way, ended: make(chan struct{})}
}

// moves reports whether a, which may be nil, is an attempt for the machine of that name.
func (a *attempt) moves(name string) bool { return a != nil && a.name == name }

func (a *attempt) update(change func(*progress)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.now)
}

func (a *attempt) snapshot() progress {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.now
}

// appendLines returns a new slice, because snapshots share the old one.
func appendLines(lines []string, more ...string) []string {
	lines = slices.Concat(lines, more)
	return lines[max(0, len(lines)-maxReportLines):]
}

// Say implements Reporter.
func (a *attempt) Say(format string, v ...any) {
	a.update(func(p *progress) { p.notes = appendLines(p.notes, fmt.Sprintf(format, v...)) })
}

// Warn implements Reporter.
func (a *attempt) Warn(warnings ...string) {
	a.update(func(p *progress) { p.warnings = appendLines(p.warnings, warnings...) })
}

// Progress implements Reporter.
func (a *attempt) Progress(_ string, done, total uint64) {
	a.update(func(p *progress) { p.done, p.total = done, total })
}

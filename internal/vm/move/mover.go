package move

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Options are the operator's wishes. A move that is resumed keeps all but Limit.
type Options struct {
	Dir, VolumeGroup string // for the new images; neither: beside the old ones
	Limit            uint64 // bytes a second; 0: none
	DryRun           bool   // only say what would be done

	Format string // for Release: one of Formats; empty: as before the protection

	// For Protect:
	Group            string   // empty: named as the machine
	Exclude          []string // targets that stay unprotected; nil: as before
	Labels, Settings map[string]string
	Capture          string // a capture.mode; empty: as before, or as the site's policies say
	Interval         string // a capture.interval; empty: likewise
	AcceptDisks      bool   // go on with disks that may be half merged
	ForgetOriginals  bool   // Host.ForgetOriginals follows, so the machine may be on one of them

	// Overwrite names disks that a failed-over VM with snapshot capture gets back from the secondary site.
	Overwrite []string

	// MoveFlag names a flag that was given and applies only if disks are moved, if there is one.
	MoveFlag string

	by       string // who asks through Remote; empty: the host's administrator
	recorded func() // called once the plan is on disk; may be nil
}

// mover has a machine to itself.
type mover struct {
	*Host
	record
	name, path string
	options    Options
	watched    map[string]watchedFile // by path; see watchFiles
}

// with locks a machine's record for do.
func (h *Host) with(ctx context.Context, name string, o Options, do func(*mover, *libvirt.Domain) error) error {
	d, err := h.find(ctx, name)
	if err != nil {
		return err
	}
	m := &mover{Host: h, name: name, path: h.recordPath(d), options: o}
	if err := vfs.MakeDir(vfs.OS, h.records, 1); err != nil {
		return err
	}
	lock, err := vfs.OS.(vfs.Locker).Lock(m.path + ".lock")
	if errors.Is(err, redoubt.ErrState) {
		return refusal("wait for the other command, or cancel it with Ctrl-C; redoubt vm status "+shell.Word(name)+" shows its progress", "another command is moving the disks of VM %s", name)
	} else if err != nil {
		return err
	}
	defer lock.Close()
	if m.record, err = readRecord(m.path); err != nil {
		return err
	}
	if d, err = h.find(ctx, name); err != nil { // as the lock's last holder has left it
		return err
	}
	m.Name = name
	if err := m.tieExclusions(ctx, d); err != nil {
		return err
	}
	return do(m, d)
}

func (h *Host) find(ctx context.Context, name string) (*libvirt.Domain, error) {
	d, err := h.virt.Inspect(ctx, name)
	if errors.Is(err, redoubt.ErrNotFound) {
		err = &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm list to see this host's VMs"}
	}
	return d, err
}

func (m *mover) save() error { return vfs.WriteAtomic(vfs.OS, m.path, m.encode()) }

func (m *mover) passed(step string) { crashpoint.Here("vm." + string(m.Plan.Direction) + "." + step) }

// command is what the operator has typed.
func (m *mover) command() string {
	return fmt.Sprintf("redoubt vm %s %s", m.Plan.Direction, shell.Word(m.name))
}

// Protect moves a machine's disks into a group, or those that its group lacks, or resumes that.
// When ctx ends before the switch the move is cancelled; after an error it can be resumed.
func (h *Host) Protect(ctx context.Context, name string, o Options) error {
	return h.with(ctx, name, o, func(m *mover, d *libvirt.Domain) error { return m.run(ctx, d, protect) })
}

// Release moves a machine's disks onto plain images and deletes its group, in the way of
// Protect. A machine that is not protected is left as it is.
func (h *Host) Release(ctx context.Context, name string, o Options) error {
	return h.with(ctx, name, o, func(m *mover, d *libvirt.Domain) error { return m.run(ctx, d, release) })
}

func (m *mover) run(ctx context.Context, d *libvirt.Domain, way direction) (err error) {
	if way == protect && m.Plan == nil {
		if err := m.vetOutdated(ctx, d); err != nil {
			return err
		}
	}
	if done, err := m.runCaptured(ctx, d, way); done || err != nil {
		return err
	}
	draft, carryOut := m.planProtection, m.protect
	if way == release {
		draft, carryOut = m.planRelease, m.release
	}
	switch {
	case m.Plan == nil:
		if err := m.vetStray(ctx, d, way); err != nil {
			return err
		}
		if m.Plan, err = draft(ctx, d); err != nil {
			return err
		}
		if m.Plan == nil && m.options.DryRun {
			return nil
		} else if m.Plan == nil {
			return m.forgetDeletedGroup(ctx)
		}
		m.Plan.By = m.options.by
	case m.options.by != "" && m.Plan.By == "":
		return m.startedLocally()
	case m.Plan.Cancelled:
		return refusal("finish cancelling the move with "+m.command()+" --cancel", "an earlier disk move of VM %s was only partly cancelled", m.name)
	case m.Plan.Direction != way:
		return refusal("finish the move with "+m.command()+", or add --cancel to that command to cancel it", "an earlier disk move of VM %s is unfinished", m.name)
	default:
		m.report.Say("continuing the unfinished disk move of VM %s, with its original options", m.name)
	}
	if m.options.DryRun {
		return nil
	}
	if err := m.save(); err != nil {
		return err
	}
	if m.options.recorded != nil {
		m.options.recorded()
	}
	if way == protect {
		m.updateHook(ctx)
	}
	m.passed("planned")
	if err = m.makeImages(ctx); err == nil {
		err = carryOut(ctx)
	}
	if err != nil {
		return m.failed(ctx, err)
	}
	m.passed("finished")
	m.keepOriginals()
	return m.finish(ctx)
}

// finish ends a move that was completed or cancelled.
func (m *mover) finish(ctx context.Context) error {
	m.Plan = nil
	if err := m.save(); err != nil {
		return err
	}
	if !m.guarded() {
		m.updateHook(context.WithoutCancel(ctx))
	}
	return nil
}

// hintBreak separates the two parts of a failed move's hint.
const hintBreak = "\n      "

// failed cancels a move that was interrupted or refused, and leaves others to be resumed.
func (m *mover) failed(ctx context.Context, cause error) error {
	if errors.Is(context.Cause(ctx), errSuspended) {
		return cause
	}
	interrupted := ctx.Err() != nil
	ctx = context.WithoutCancel(ctx)
	out := &redoubt.Error{Op: string(m.Plan.Direction) + " VM", Object: m.name, Err: cause}
	if interrupted {
		out.Err = context.Canceled
	} else if hint := redoubt.Hint(cause); hint != "" {
		out.Hint = hint + hintBreak
	}
	if m.Plan.Paused != 0 {
		m.awaitLibvirt(ctx)
	}
	retreat := m.fallBack
	if interrupted || !m.Plan.Made || m.Plan.Socket == "" && !errors.Is(cause, redoubt.ErrUnavailable) {
		retreat = m.cancel
	}
	if err := retreat(ctx); err != nil && err.Error() != cause.Error() {
		m.report.Warn(err.Error())
	}
	if m.Plan == nil {
		out.Hint += "the VM is unchanged"
	} else {
		out.Hint += m.command() + " continues the move; add --cancel to cancel it"
		if m.Plan.Paused != 0 {
			out.Hint += "; both commands resume the VM if it is still paused for the switch to the new disks"
		}
	}
	return out
}

package move

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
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

// mover carries out, resumes or cancels a machine's plan.
type mover struct {
	switcher
	options Options
}

// withMover locks a machine's record for do.
func (h *Host) withMover(ctx context.Context, name string, o Options, do func(*mover, *libvirt.Domain) error) error {
	return h.with(ctx, name, func(v *lockedVM, d *libvirt.Domain) error { return do(&mover{switcher{v}, o}, d) })
}

// Protect moves a machine's disks into a group, or those that its group lacks, or resumes that.
// When ctx ends before the switch the move is cancelled; after an error it can be resumed.
func (h *Host) Protect(ctx context.Context, name string, o Options) error {
	return h.move(ctx, name, o, protect)
}

// Release moves a machine's disks onto plain images and deletes its group, in the way of
// Protect. A machine that is not protected is left as it is.
func (h *Host) Release(ctx context.Context, name string, o Options) error {
	return h.move(ctx, name, o, release)
}

func (h *Host) move(ctx context.Context, name string, o Options, way direction) error {
	return h.withMover(ctx, name, o, func(m *mover, d *libvirt.Domain) error { return m.run(ctx, d, way) })
}

func (m *mover) run(ctx context.Context, d *libvirt.Domain, way direction) (err error) {
	pl := &planner{m.lockedVM, m.options}
	if way == protect && m.Plan == nil {
		if err := pl.checkOutdated(ctx, d); err != nil {
			return err
		}
	}
	if done, err := runCaptured(ctx, pl, d, way); done || err != nil {
		return err
	}
	draft, carryOut := pl.planProtection, m.protect
	if way == release {
		draft, carryOut = pl.planRelease, m.release
	}
	resumed := m.Plan != nil
	switch {
	case m.Plan == nil:
		if err := pl.checkNewestDisks(ctx, d, way); err != nil {
			return err
		}
		if m.Plan, err = draft(ctx, d); err != nil {
			return err
		}
		if m.Plan == nil && m.options.DryRun {
			return nil
		} else if m.Plan == nil {
			effect.Note(ctx, false)
			return m.forgetDeletedGroup(ctx)
		}
		m.Plan.By = m.options.by
	case m.options.by != "" && m.Plan.By == "":
		return m.startedLocally()
	case m.Plan.Cancelled:
		return refusal("finish cancelling the move with "+m.Plan.command(m.name)+" --cancel", "an earlier disk move of VM %s was only partly cancelled", m.name)
	case m.Plan.Direction != way:
		return refusal("finish the move with "+m.Plan.command(m.name)+", or add --cancel to that command to cancel it", "an earlier disk move of VM %s is unfinished", m.name)
	default:
		m.report.Say("continuing the unfinished disk move of VM %s, with its original options", m.name)
	}
	if m.options.DryRun {
		if way == protect {
			m.previewLabels(ctx, m.Plan.Group, m.Plan.Labels)
		}
		return nil
	}
	if err := m.save(); err != nil {
		return err
	}
	if resumed || len(m.Plan.Disks) > 0 || m.options.AcceptDisks { // The daemon reports all other changes.
		effect.Note(ctx, true)
	}
	if m.options.recorded != nil {
		m.options.recorded()
	}
	m.updateHook(ctx)
	m.passed("planned")
	if err := inOrder(ctx, m.makeImages, carryOut); err != nil {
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
	m.updateHook(context.WithoutCancel(ctx))
	return nil
}

// resumableAfter reports whether a move that has failed is worth continuing. It is not if its images
// could not be made, or if the daemon has refused them.
func (p *plan) resumableAfter(cause error) bool {
	return p.Made && (p.Socket != "" || errors.Is(cause, redoubt.ErrUnavailable))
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
	retreat := m.abortCopies
	if interrupted || !m.Plan.resumableAfter(cause) {
		retreat = m.cancel
	}
	if err := retreat(ctx); err != nil && err.Error() != cause.Error() {
		m.report.Warn(err.Error())
	}
	if m.Plan == nil {
		out.Hint += "the VM is unchanged"
	} else {
		out.Hint += m.Plan.command(m.name) + " continues the move; add --cancel to cancel it"
		if m.Plan.Paused != 0 {
			out.Hint += "; both commands resume the VM if it is still paused for the switch to the new disks"
		}
	}
	return out
}

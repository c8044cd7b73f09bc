package vmfailback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	// callLimit bounds one operation of vCenter, and uploadLimit one that includes the image.
	callLimit   = 5 * time.Minute
	uploadLimit = time.Hour
	// bootLimit is how long the rescue system or the server may take to respond.
	bootLimit = 15 * time.Minute
	// powerOffLimit is how long the rescue system may take to power off after the failback.
	powerOffLimit = 5 * time.Minute
)

// step performs the current step, and returns the next one.
func (w *worker) step(ctx context.Context) (next Step, err error) {
	j := &w.job
	defer crashpoint.Here("vmfailback." + string(j.Step))
	if w.superseded(ctx) {
		g, err := w.site.Group(ctx, j.Group)
		return StepRestore, cmp.Or(err, w.record(ctx, func(j *Job) { j.supersede(g) }))
	}
	if beforeFailback(j.Step) {
		g, err := w.settledGroup(ctx)
		switch {
		case err != nil:
			return "", err
		case j.Cancelled || j.Joined && g.atHome():
			return StepRestore, nil
		case g.Failover != j.Failover:
			return "", w.errMoved()
		}
	}
	switch j.Step {
	case StepCreate:
		return StepBoot, w.create(ctx)
	case StepBoot:
		return StepRescue, w.boot(ctx)
	case StepRescue:
		return StepReplicate, w.awaitRescue(ctx)
	case StepReplicate:
		return StepFailback, w.replicate(ctx)
	case StepFailback:
		return StepRestore, w.failback(ctx)
	case StepRestore:
		err := w.restore(ctx)
		return j.afterRestore(), err
	case StepStart:
		return StepConfirm, w.start(ctx)
	case StepConfirm:
		return Finished, w.awaitServer(ctx)
	}
	return "", fmt.Errorf("this node does not know the step %q: %w", j.Step, redoubt.ErrUnavailable)
}

// superseded reports whether the group is known to have failed over again since the job's failback.
func (w *worker) superseded(ctx context.Context) bool {
	g, err := w.site.Group(ctx, w.job.Group)
	j := w.job
	return err == nil && j.supersede(g)
}

func (g Group) atHome() bool { return g.UUID != "" && g.Failover == 0 }

// settledGroup waits for the end of a running failback. A new group of the same name counts as none.
func (w *worker) settledGroup(ctx context.Context) (Group, error) {
	for range uptime.NowAndEvery(ctx, pollInterval) {
		switch g, err := w.site.Group(ctx, w.job.Group); {
		case err != nil || g.UUID != w.job.GroupUUID:
			return Group{}, err
		case !g.Switching:
			return g, nil
		}
	}
	return Group{}, ctx.Err()
}

func (w *worker) refuse(hint, format string, v ...any) error {
	return &redoubt.Error{Op: opFailback, Object: string(w.job.Group), Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), redoubt.ErrState), Hint: hint}
}

func (w *worker) errMoved() error {
	return w.refuse("check redoubt status "+string(w.job.Group), "another command has moved the group's production, or changed its recovery point")
}

// callVCenter makes one call with a time limit, and keeps a warning if a CD drive has lost its medium.
func (w *worker) callVCenter(ctx context.Context, limit time.Duration, call func(context.Context, VCenter) ([]vcenter.Change, error)) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	changes, err := call(limited, w.site.VCenter(limited, w.job.Group))
	for _, c := range changes {
		if c.Kind == vcenter.ChangeEmptyDrive {
			warnings := append(slices.Clone(w.job.Warnings), redoubt.Clip("the failback "+c.String(), 2000))
			err = cmp.Or(err, w.record(ctx, func(j *Job) { j.Warnings = warnings }))
		}
	}
	return err
}

func (w *worker) describe(ctx context.Context) (d vcenter.Description, _ error) {
	err := w.callVCenter(ctx, callLimit, func(ctx context.Context, c VCenter) (_ []vcenter.Change, err error) {
		d, err = c.Describe(ctx, w.job.VM)
		return nil, err
	})
	return d, err
}

func (w *worker) create(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, uploadLimit) // Thick disks take long.
	defer cancel()
	vm, err := w.site.CreateVM(limited, &w.job)
	if err != nil {
		return err
	}
	return w.record(ctx, func(j *Job) { j.VM, j.Saved = vm, nil })
}

func (w *worker) boot(ctx context.Context) error {
	// Asking first keeps an outage of vCenter from causing one build after another.
	if _, err := w.describe(ctx); err != nil {
		return err
	}
	select {
	case w.images <- struct{}{}:
		defer func() { <-w.images }()
	case <-ctx.Done():
		return ctx.Err()
	}
	file, remove, err := w.buildImage(ctx)
	if err != nil {
		return err
	}
	defer remove()
	if err := w.commit(ctx); err != nil {
		return err
	}
	if err := w.powerOff(ctx); err != nil {
		return err
	}
	if err := w.saveBootSettings(ctx); err != nil {
		return err
	}
	return w.callVCenter(ctx, uploadLimit, func(ctx context.Context, c VCenter) ([]vcenter.Change, error) {
		return c.BootImage(ctx, w.job.VM, file)
	})
}

// buildImage replaces the token of an earlier attempt, whose secret is no longer known.
func (w *worker) buildImage(ctx context.Context) (file string, remove func(), _ error) {
	networks, err := w.site.Networks(ctx, &w.job)
	if err == nil {
		err = w.deleteToken(ctx)
	}
	if err != nil {
		return "", nil, err
	}
	token, id, err := w.site.CreateToken(ctx, w.job.Group)
	if err == nil {
		err = w.record(ctx, func(j *Job) { j.Token, j.Networks = id, DescribeNetworks(networks) })
	}
	if err != nil {
		return "", nil, err
	}
	return w.site.BuildImage(ctx, w.job.Group, token, networks)
}

func (w *worker) deleteToken(ctx context.Context) error {
	if w.job.Token == "" {
		return nil
	}
	if err := w.site.DeleteToken(ctx, w.job.Token); err != nil {
		return err
	}
	return w.record(ctx, func(j *Job) { j.Token = "" })
}

// commit commits only the failover for which the job was started.
func (w *worker) commit(ctx context.Context) error {
	switch g, err := w.settledGroup(ctx); {
	case err != nil:
		return err
	case g.Failover != w.job.Failover:
		return w.errMoved()
	case g.Committed:
		return nil
	}
	return w.site.Commit(ctx, w.job.Group)
}

// powerOff is the only place where a job cuts a VM's power.
func (w *worker) powerOff(ctx context.Context) error {
	switch g, err := w.settledGroup(ctx); {
	case err != nil:
		return err
	case !g.Committed:
		return w.errMoved()
	}
	if err := CheckUnused(w.site, w.job.Group, w.job.VM, w.job.VMName); err != nil {
		return err
	}
	return w.callVCenter(ctx, callLimit, func(ctx context.Context, c VCenter) ([]vcenter.Change, error) { return c.PowerOff(ctx, w.job.VM) })
}

// CheckUnused fails if another group has its production on a group's VM, as after a reinstallation.
func CheckUnused(s Site, id redoubt.GroupID, vm vcenter.Ref, name string) error {
	other, err := s.ProductionOn(vm, id)
	if other == "" || err != nil {
		return err
	}
	return &redoubt.Error{Op: opFailback, Object: string(id), Err: redoubt.NewRemoteError(fmt.Sprintf("VM %s now holds the production disks of group %s", name, other), redoubt.ErrState),
		Hint: "fail back to another machine, with an image from redoubt server rescue-image"}
}

func (w *worker) saveBootSettings(ctx context.Context) error {
	d, err := w.describe(ctx)
	if err != nil || w.job.Saved != nil {
		return err
	}
	if d.ImageAttached { // The record of the real settings is lost, so the firmware will decide.
		d.Boot = vcenter.Boot{}
	}
	return w.record(ctx, func(j *Job) { j.Saved = &d.Boot })
}

// awaitState reports whether the server or its rescue system reaches a state within bootLimit. It fails
// early if the VM is off.
func (w *worker) awaitState(ctx context.Context, state string) (bool, error) {
	began, asked := time.Now(), time.Now()
	for range uptime.NowAndEvery(ctx, pollInterval) {
		if reached := w.site.ServerState(ctx, w.job.Group) == state; reached || time.Since(began) >= bootLimit {
			return reached, nil
		}
		if w.superseded(ctx) {
			return false, w.errMoved()
		}
		if time.Since(asked) >= time.Minute {
			if d, err := w.describe(ctx); err == nil && d.Power == vcenter.PoweredOff {
				return false, w.refuse("the VM's events in vCenter show the reason; then repeat the failback", "VM %s was powered off while it booted", w.job.VMName)
			}
			asked = time.Now()
		}
	}
	return false, ctx.Err()
}

func (w *worker) awaitRescue(ctx context.Context) error {
	switch ready, err := w.awaitState(ctx, states.VMOff); {
	case err != nil:
		return err
	case ready:
		return w.record(ctx, func(j *Job) { j.Joined = true })
	}
	return w.refuse("repeat the failback, and watch the VM's console in the vSphere Client, where the rescue system prints its errors. "+
		"It needs 1 GiB of memory, a route to the nodes, and its port 7700 open to them. "+
		"Set its address with --rescue-address, or rescue_address in a plan",
		"the rescue system in VM %s did not respond within %s (its address: %s)", w.job.VMName, bootLimit, w.job.Networks)
}

func (w *worker) replicate(ctx context.Context) error {
	if err := w.site.StartReplication(ctx, w.job.Group); err != nil {
		return err
	}
	if err := w.record(ctx, func(j *Job) { j.Problem = nil }); err != nil {
		return err
	}
	heard := time.Now()
	for range uptime.NowAndEvery(ctx, pollInterval) {
		if done, err := w.site.InSync(ctx, w.job.Group); done || err != nil {
			return err
		}
		if w.site.ServerState(ctx, w.job.Group) == states.VMOff {
			heard = time.Now()
		} else if time.Since(heard) >= bootLimit {
			return w.refuse("check the network, and whether the VM was reset; then repeat the failback, which copies only what still differs",
				"the rescue system in VM %s has not responded for %s", w.job.VMName, bootLimit)
		}
	}
	return ctx.Err()
}

func (w *worker) failback(ctx context.Context) error {
	// The copy keeps running for as long as vCenter could not start the server.
	if _, err := w.describe(ctx); err != nil {
		return err
	}
	warnings, err := w.site.Failback(ctx, &w.job)
	if err != nil {
		return err
	}
	return w.record(ctx, func(j *Job) { j.Warnings = warnings })
}

func (w *worker) restore(ctx context.Context) error {
	g, err := w.settledGroup(ctx)
	if err == nil && w.job.Joined && w.job.Returned == 0 && g.atHome() { // The failback stands, whatever its call has reported.
		err = w.record(ctx, func(j *Job) { j.Returned, j.Failure, j.Cancelled = g.Epoch, nil, false })
	}
	if err == nil {
		err = w.deleteToken(ctx)
	}
	if err != nil || w.job.Saved == nil {
		return err
	}
	if err = w.stopRescue(ctx, g); err == nil {
		err = w.callVCenter(ctx, callLimit, func(ctx context.Context, c VCenter) ([]vcenter.Change, error) {
			return c.RestoreBoot(ctx, w.job.VM, *w.job.Saved)
		})
	}
	if errors.Is(err, vcenter.ErrBusy) {
		// If only the cleanup is left, it must not be repeated without limit.
		if d, unknown := w.describe(ctx); unknown == nil && !d.ImageAttached {
			return w.refuse(redoubt.Hint(err), "%s", errtext.Describe(err))
		}
	}
	if err != nil && !errors.Is(err, vcenter.ErrNoVM) {
		return err
	}
	return w.record(ctx, func(j *Job) { j.Saved = nil })
}

// stopRescue powers off a rescue system that has not failed back. After a failback it only waits,
// because someone may already have started the server.
func (w *worker) stopRescue(ctx context.Context, g Group) error {
	began := time.Now()
	for range uptime.NowAndEvery(ctx, 2*pollInterval) {
		switch d, err := w.describe(ctx); {
		case err != nil || d.Power == vcenter.PoweredOff || !d.ImageAttached:
			return err
		case w.job.Returned == 0 && g.Committed:
			return w.powerOff(ctx)
		case w.job.Returned == 0, time.Since(began) >= powerOffLimit, w.site.ServerState(ctx, w.job.Group) == states.VMRunning:
			return nil
		}
	}
	return ctx.Err()
}

func (w *worker) start(ctx context.Context) error {
	if w.site.ServerState(ctx, w.job.Group) == states.VMRunning {
		return nil
	}
	switch g, err := w.settledGroup(ctx); {
	case err != nil:
		return err
	case !g.atHome():
		return w.errMoved()
	}
	return w.callVCenter(ctx, callLimit, func(ctx context.Context, c VCenter) ([]vcenter.Change, error) { return c.PowerOn(ctx, w.job.VM) })
}

func (w *worker) awaitServer(ctx context.Context) error {
	if runs, err := w.awaitState(ctx, states.VMRunning); runs || err != nil {
		return err
	}
	return w.refuse("look at the VM's console in the vSphere Client, and reset the VM if it still shows the rescue system",
		"the server in VM %s did not respond within %s after its start", w.job.VMName, bootLimit)
}

package protect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Refusals that a caller can find before it calls Protect.
var (
	ErrNotConfirmed = protecting.refuse(redoubt.ErrState, "nothing was changed; add --yes to accept the plan, and --no-fix to leave the boot configuration as it is", "the plan was not confirmed")
	ErrNode         = &redoubt.Error{Op: string(protecting), Err: fmt.Errorf("this computer is also a node: %w", redoubt.ErrState), Hint: "protect its VMs or single disks instead"}
)

// Options are the operator's choices. Those that are empty stay as they were.
type Options struct {
	Group    string
	Exclude  []string // kernel names or paths of further disks; "none" ends the earlier exclusions
	Interval string
	Labels   map[string]string
	Claim    bool // this computer replaces the one that was protected
	NoFix    bool
	DryRun   bool
	Wait     bool // for a recovery point, and not only for a snapshot
}

func (o Options) settings() map[string]string {
	settings := map[string]string{config.KeyCaptureMode: config.CaptureSnapshot}
	if o.Interval != "" {
		settings[config.KeyCaptureInterval] = o.Interval
	}
	return settings
}

// Protect protects the server, or brings its group up to date. The plan has the problems that remain.
func (h *Host) Protect(ctx context.Context, o Options) (*Plan, error) {
	if err := cmp.Or(config.CheckSettings(o.settings()), config.CheckLabels("--label", o.Labels)); err != nil {
		return nil, err
	}
	record, err := h.admit(ctx, o)
	if err != nil {
		return nil, err
	}
	p, err := h.plan(ctx, record, o.Exclude)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(p.Problems, func(p bootcheck.Problem) bool { return p.Kind == Tracking }); i >= 0 {
		return nil, protecting.refuse(redoubt.ErrState, p.Problems[i].Hint, "%s", p.Problems[i].Text)
	}
	if o.DryRun {
		preview, _ := ask(ctx, h, h.Daemon.PreviewCall, admin.PreviewOf(&adminv1.CreateGroupRequest{Group: string(p.Group), Labels: o.Labels})) // It only adds warnings.
		for _, c := range preview.GetConsequences() {
			h.Warn(c.Text)
		}
		return p, nil
	}
	if p.NeedsConsent(o.NoFix) && !h.Agrees(ctx) {
		return nil, ErrNotConfirmed
	}
	if !o.NoFix {
		if err := h.fix(ctx, p); err != nil {
			return nil, err
		}
	}
	for _, problem := range p.Problems {
		h.Warn("a failover may not work: " + problem.Text)
	}
	if err := h.apply(ctx, p, o); err != nil {
		return nil, errors.Join(err, h.undo(context.WithoutCancel(ctx), record))
	}
	return p, h.await(ctx, p.Group, o.Wait)
}

// admit returns the server's record, or refuses. The record of a new server has no hardware ID.
func (h *Host) admit(ctx context.Context, o Options) (*server.Record, error) {
	switch c := h.Config; {
	case c.Target != nil || c.Relay != nil || c.Runner != nil:
		return nil, protecting.refuse(redoubt.ErrState, "run the command on a host that has joined with the role source only", "this computer is a node, relay or runner")
	case h.System.IsCopy():
		return nil, protecting.refuse(redoubt.ErrState, "to return to the server, fail back; to keep this VM instead, run redoubt server release", "this computer is a recovered copy of a server")
	}
	id, err := h.System.ID()
	if err != nil {
		return nil, err
	}
	r, err := server.ReadRecord(h.Config.DataDir)
	if r == nil && err == nil {
		r, err = h.newRecord(ctx, cmp.Or(o.Group, h.Config.Name), o.Claim)
	}
	switch {
	case err != nil:
		return nil, err
	case r.Fenced && !o.Claim:
		return nil, protecting.failedOver(r.Group)
	case o.Group != "" && o.Group != string(r.Group):
		return nil, protecting.refuse(redoubt.ErrState, "omit --group, or first run redoubt server release", "the server is already in group %s", r.Group)
	case r.Hardware != "" && r.Hardware != id && !o.Claim:
		return nil, protecting.refuse(redoubt.ErrState, "if this computer replaces the other one, add --claim; if it is a clone, run redoubt server release",
			"group %s protects other hardware (%s) than this computer (%s)", r.Group, r.Hardware, id)
	}
	return r, nil
}

func (h *Host) newRecord(ctx context.Context, name string, claim bool) (*server.Record, error) {
	c, err := ask(ctx, h, h.Daemon.GetConfig, &adminv1.GetConfigRequest{AskSite: true})
	switch own := serverGroup(c); {
	case err != nil:
		return nil, err
	case own != nil:
		return h.lostRecord(own)
	case slices.ContainsFunc(c.Groups, func(g *adminv1.ConfiguredGroup) bool { return g.Name == name }):
		return nil, protecting.refuse(redoubt.ErrExists, "choose another name with --group", "this host already has a group %s", name)
	case slices.ContainsFunc(c.Waiting, func(g *adminv1.WaitingGroup) bool { return g.Name == name && (g.FailedOver || !claim) }):
		return nil, protecting.refuse(redoubt.ErrExists, "to restore that server, fail over and use redoubt server rescue-image; to continue a group that has not failed over with these disks, add --claim; or choose another name with --group",
			"the secondary site has a group %s from an earlier installation of this host", name)
	}
	return &server.Record{Group: redoubt.GroupID(name)}, redoubt.ValidName("group", name)
}

// lostRecord reconstructs the record of an existing group, by the kernel's names and the sizes of its disks.
func (h *Host) lostRecord(g *adminv1.ConfiguredGroup) (*server.Record, error) {
	present, err := h.System.Disks()
	r := &server.Record{Group: redoubt.GroupID(g.Name)}
	for _, k := range g.Disks {
		if i := slices.IndexFunc(present, func(d server.Disk) bool { return d.Name == k.Name && d.Size >= k.CapturedSize }); i >= 0 {
			r.Disks = append(r.Disks, present[i])
		} else if k.Name != vm.DefinitionDisk {
			r.Disks = append(r.Disks, server.Disk{Name: k.Name, Size: k.CapturedSize})
		}
	}
	return r, err
}

// fix applies the fixes, and checks that they have worked.
func (h *Host) fix(ctx context.Context, p *Plan) error {
	const hint = "fix the problem yourself, or add --no-fix to protect the server as it is"
	fixable := func(p bootcheck.Problem) bool { return p.Apply != nil }
	if !slices.ContainsFunc(p.Problems, fixable) {
		return nil
	}
	for _, problem := range p.Problems {
		if fixable(problem) {
			effect.Note(ctx, true)
			h.Say("applying the fix: %s", problem.Fix)
			if err := problem.Apply(ctx); err != nil {
				return &redoubt.Error{Op: "fix the boot configuration", Err: err, Hint: hint}
			}
		}
	}
	// A recovery point has only what has reached the disks.
	if _, err := h.Run(ctx, "", "sync"); err != nil {
		return err
	}
	left, err := p.boot.Check(ctx)
	for _, problem := range left {
		isNew := !slices.ContainsFunc(p.Problems, func(was bootcheck.Problem) bool { return was.Kind == problem.Kind && !fixable(was) })
		if fixable(problem) || isNew {
			return protecting.refuse(redoubt.ErrState, cmp.Or(problem.Hint, hint), "a problem remains after the fixes: %s", problem.Text)
		}
	}
	p.Problems = append(p.Problems[:0], left...)
	return err
}

// apply carries out the plan. At each step, the record has every disk of the group.
func (h *Host) apply(ctx context.Context, p *Plan, o Options) error {
	err := h.changeRecord(ctx, func(r *server.Record) {
		if r.Hardware == "" {
			r.Group, r.Disks, r.Excluded = p.Group, p.Disks, p.Excluded
		}
		id := p.boot.Hardware.ID
		r.Hardware, r.Claim = id, r.Claim || o.Claim || r.Hardware != id
		r.Fenced = r.Fenced && !o.Claim // a site that knows of a failover fences it again
		r.BootProblem = bootcheck.Summary(p.Problems)
	})
	if err != nil {
		return err
	}
	if err := h.Install(ctx, h.Config); err != nil {
		return err
	}
	if o.Claim { // the daemon has been passive on this hardware
		if err := h.restartDaemon(ctx); err != nil {
			return err
		}
	}
	c, err := h.awaitDaemon(ctx)
	if err != nil {
		return err
	}
	// Removals come first, because a group refuses them while it copies a new disk.
	for _, d := range serverGroup(c).GetDisks() {
		if d.Name != vm.DefinitionDisk && !has(p.Disks, d.Name) {
			if _, err := ask(ctx, h, h.Daemon.RemoveDisk, &adminv1.RemoveDiskRequest{Group: string(p.Group), Disk: d.Name}); err != nil {
				return err
			}
			h.Say("removed disk %s from group %s; earlier recovery points still contain it", d.Name, p.Group)
		}
	}
	if err := h.changeRecord(ctx, func(r *server.Record) { r.Disks, r.Excluded = p.Disks, slices.Concat(p.Excluded, p.detached) }); err != nil {
		return err
	}
	request := &adminv1.CreateGroupRequest{Group: string(p.Group), Labels: o.Labels, Settings: o.settings(), OrChange: serverGroup(c) != nil}
	request.Settings[config.KeyCaptureServer] = "true"
	for _, d := range p.Disks {
		request.Disks = append(request.Disks, &adminv1.ConfiguredDisk{Name: d.Name, CapturedSize: d.Size})
	}
	made, err := ask(ctx, h, h.Daemon.CreateGroup, request)
	h.Warn(made.GetWarnings()...)
	return err
}

// changeRecord reads the record again, because the agent may have changed it while the command ran.
func (h *Host) changeRecord(ctx context.Context, change func(*server.Record)) error {
	r, err := server.ReadRecord(h.Config.DataDir)
	if err != nil {
		return err
	}
	r = cmp.Or(r, &server.Record{})
	before := *r
	if change(r); before.Fenced && r.Fenced {
		return protecting.failedOver(r.Group)
	}
	effect.Note(ctx, fmt.Sprintf("%+v", before) != fmt.Sprintf("%+v", *r)) // An empty list equals a missing one.
	return r.Write(h.Config.DataDir)
}

// undo removes what a first attempt has installed, if the daemon confirms that it has no group.
func (h *Host) undo(ctx context.Context, before *server.Record) error {
	if before.Hardware != "" {
		return nil
	}
	if c, err := ask(ctx, h, h.Daemon.GetConfig, &adminv1.GetConfigRequest{}); err != nil || serverGroup(c) != nil {
		return nil // the next run continues
	}
	return h.remove(ctx)
}

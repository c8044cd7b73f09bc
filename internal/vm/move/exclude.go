package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// exclude records which disks the operator leaves unprotected. Without --exclude, an earlier
// exclusion lasts for as long as its disk is attached.
func (pl *planner) exclude(d *libvirt.Domain) error {
	if pl.options.Exclude == nil {
		current := pl.Current(d)
		for _, target := range pl.Targets {
			if !slices.Contains(current, target) {
				pl.report.Say("the disk that was excluded as %s has been detached or replaced; any disk that now has this name will be protected", target)
			}
		}
		pl.Exclusions = libvirt.Exclude(d, current)
		for _, target := range pl.Targets {
			pl.report.Warn(fmt.Sprintf("disk %s stays unprotected, because it was excluded earlier; --exclude none protects it", target))
		}
		return nil
	}
	targets := slices.DeleteFunc(slices.Clone(pl.options.Exclude), func(target string) bool { return target == "none" })
	for _, target := range targets {
		switch s := cmp.Or(libvirt.DiskAt(d.Live, target).Source, libvirt.DiskAt(d.Config, target).Source); {
		case s == nil:
			return &redoubt.Error{Op: "exclude disk", Object: target, Err: redoubt.ErrNotFound, Hint: listDisksHint(d)}
		case pl.servedBy(s) != "":
			return refusal("release the VM with redoubt vm release, then protect it again without that disk", "disk %s is already protected", target)
		}
	}
	pl.Exclusions = libvirt.Exclude(d, targets)
	return nil
}

// tieExclusions completes the record of an earlier version, which has only targets. The daemon
// has tied them to their disks since it was upgraded, and knows if one has been replaced.
func (v *lockedVM) tieExclusions(ctx context.Context, d *libvirt.Domain) error {
	if !v.Untied() {
		return nil
	}
	st, err := ask(ctx, v.daemon.GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	for _, g := range st.Groups {
		if g.Role != states.RoleSource || g.GetMachine().GetName() != v.name {
			continue
		}
		for _, k := range g.Machine.Disks {
			v.Targets = slices.DeleteFunc(v.Targets, func(target string) bool { return k.Missed && k.Target == target })
		}
	}
	v.Exclusions = libvirt.Exclude(d, v.Targets)
	return nil
}

package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// exclude records which disks the operator leaves unprotected. Without --exclude, an earlier
// exclusion lasts for as long as its disk is attached.
func (m *mover) exclude(d *libvirt.Domain) error {
	if m.options.Exclude == nil {
		current := m.Current(d)
		for _, target := range m.Targets {
			if !slices.Contains(current, target) {
				m.report.Say("the disk that was excluded as %s has been detached or replaced; any disk that now has this name will be protected", target)
			}
		}
		m.Exclusions = libvirt.Exclude(d, current)
		for _, target := range m.Targets {
			m.report.Warn(fmt.Sprintf("disk %s stays unprotected, because it was excluded earlier; --exclude none protects it", target))
		}
		return nil
	}
	targets := slices.DeleteFunc(slices.Clone(m.options.Exclude), func(target string) bool { return target == "none" })
	for _, target := range targets {
		switch s := cmp.Or(attached(d.Live, target).Source, attached(d.Config, target).Source); {
		case s == nil:
			return &redoubt.Error{Op: "exclude disk", Object: target, Err: redoubt.ErrNotFound, Hint: "run virsh domblklist " + shell.Word(m.name) + " to see the VM's disks"}
		case m.servedBy(s) != "":
			return refusal("release the VM with redoubt vm release, then protect it again without that disk", "disk %s is already protected", target)
		}
	}
	m.Exclusions = libvirt.Exclude(d, targets)
	return nil
}

// tieExclusions completes the record of an earlier version, which has only targets. The daemon
// has tied them to their disks since it was upgraded, and knows if one has been replaced.
func (m *mover) tieExclusions(ctx context.Context, d *libvirt.Domain) error {
	if !m.Untied() {
		return nil
	}
	st, err := ask(ctx, m.daemon.GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	for _, g := range st.Groups {
		if g.Role != states.RoleSource || g.GetMachine().GetName() != m.name {
			continue
		}
		for _, k := range g.Machine.Disks {
			m.Targets = slices.DeleteFunc(m.Targets, func(target string) bool { return k.Missed && k.Target == target })
		}
	}
	m.Exclusions = libvirt.Exclude(d, m.Targets)
	return nil
}

package move

import (
	"context"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// addForReverse gives a captured group back the disks that left it after the recovery point of its
// failover. The daemon accepts only those that reverse replication has asked for.
func (m *mover) addForReverse(ctx context.Context, d *libvirt.Domain, own *adminv1.ConfiguredGroup) error {
	if own == nil {
		return m.refuse(protect, redoubt.ErrInvalid, "omit --overwrite", "--overwrite applies only to a VM that is protected with snapshot capture")
	}
	if g, err := m.group(ctx, own.Name); err != nil {
		return err
	} else if !g.GetReadOnly() {
		return m.refuse(protect, redoubt.ErrState, "omit --overwrite", "the VM has not failed over")
	}
	chosen := func(target string) bool { return slices.Contains(m.options.Overwrite, target) }
	var others []string
	for _, k := range d.Live.Devices.Disks {
		if writable(k) {
			others = append(others, k.Target.Dev)
		}
	}
	for _, target := range m.options.Overwrite {
		if !slices.Contains(others, target) {
			return m.refuse(protect, redoubt.ErrState, "attach an empty image with virsh attach-disk --config", "the VM has no writable disk %s", target)
		}
	}
	disks, err := m.capturedDisks(ctx, d, slices.DeleteFunc(others, chosen))
	if err != nil {
		return err
	}
	if !m.options.DryRun {
		exclude := slices.DeleteFunc(splitList(own.Settings[config.KeyCaptureExclude].GetValue()), chosen)
		settings := map[string]string{config.KeyCaptureExclude: strings.Join(exclude, ",")}
		if _, err := ask(ctx, m.daemon.ChangeGroup, &adminv1.ChangeGroupRequest{Group: own.Name, Disks: disks, Settings: settings}); err != nil {
			return err
		}
	}
	m.report.Say("reverse replication overwrites %s", strings.Join(m.options.Overwrite, " and "))
	return nil
}

package export

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
)

// Machines ends the virtual machine that may run on an Instance.
type Machines interface {
	// ShutDown comes before a failback freezes the disks; its error calls the failback off.
	ShutDown(ctx context.Context, in *Instance) error
	// Remove comes before the disks are deleted.
	Remove(ctx context.Context, in *Instance)
}

func (m *Manager) shutDownMachine(ctx context.Context, in *Instance) error {
	if m.o.Machines == nil {
		return nil
	}
	return m.o.Machines.ShutDown(ctx, in)
}

func (m *Manager) removeMachine(in *Instance) {
	if m.o.Machines != nil {
		m.o.Machines.Remove(m.ctx, in)
	}
}

// ProductionID returns Spec.ID of a group's production in an epoch.
func ProductionID(e redoubt.Epoch) string { return "epoch-" + e.String() }

// Volume returns a disk by its name.
func (in *Instance) Volume(disk string) (*blockdev.Volume, bool) { return in.disks.Volume(disk) }

// Writable reports whether the disks take writes.
func (in *Instance) Writable() bool { return in.disks.ReadOnly() == nil }

// ExportNames returns, by disk, the NBD names that no later instance on the socket has.
func (in *Instance) ExportNames() map[string]string {
	names := map[string]string{}
	for _, d := range in.Disks {
		names[d.Name] = d.Name + "@" + in.era(d.ID)
	}
	return names
}

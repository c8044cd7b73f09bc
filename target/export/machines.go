package export

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Machines ends the virtual machine that may run on an Instance.
type Machines interface {
	// ShutDown comes before a failback freezes the disks; its error calls the failback off.
	ShutDown(ctx context.Context, in *Instance) error
	// Remove comes before the disks are deleted, also when they have moved to another node.
	Remove(ctx context.Context, in *Instance)
}

func (nd *node) shutDownMachine(ctx context.Context, in *Instance) error {
	if nd.o.Machines == nil {
		return nil
	}
	return nd.o.Machines.ShutDown(ctx, in)
}

func (nd *node) removeMachine(in *Instance) {
	if nd.o.Machines != nil {
		nd.o.Machines.Remove(nd.ctx, in)
	}
}

// announceProduction tells Machines of a new production, if it has the optional method Opened.
func (nd *node) announceProduction() {
	if m, ok := nd.o.Machines.(interface{ Opened() }); ok {
		m.Opened()
	}
}

// ProductionEnded reports whether the production of the failover that began an epoch has certainly
// ended. Its VM is then destroyed, so a document that cannot be read does not count.
func ProductionEnded(c *catalog.Catalog, g catalog.Group, first redoubt.Epoch) bool {
	s, _, err := readServing(c, g)
	replaced := err == nil && s.First != first
	return first <= g.Epoch && (replaced || g.Writer == catalog.SourceWriter(g.Source))
}

// RestartsMachines reports whether the group's VM is restarted elsewhere when its runner fails. That
// is the case if the group's flushes are, or are meant to be, stored on the site.
func (fo *failovers) RestartsMachines(id redoubt.GroupID) bool {
	c := fo.o.Node.Catalog()
	g, _ := c.Group(id)
	return ServingOf(c, g).Standby != "" || fo.o.SiteFlush != nil && fo.o.SiteFlush(g)
}

// CancelUnused cancels the planned failover that opened in, provided that nothing was written to
// its disks and that the host responds.
func (fo *failovers) CancelUnused(ctx context.Context, in *Instance) error {
	p, err := fo.registry.production(in.Group)
	if err != nil {
		return err
	}
	g, _ := fo.o.Node.Catalog().Group(in.Group)
	limited, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	if _, err := p.askSource(limited, g.SourceAddr); err != nil {
		return &redoubt.Error{Op: "return production to host", Object: g.Source, Err: err}
	}
	release := fo.jobs.driver.Reserve(string(in.Group), false) // Another command's job must not be interrupted.
	_, err = fo.cancelIf(By(ctx, "redoubtd, because the VM did not start"), in.Group, release, func(g catalog.Group) error {
		pending := g.Epoch == in.Epoch && g.State == catalog.StateFailoverCommitPending && fo.o.Node.Catalog().PlannedEpoch(g.ID) == g.Epoch
		if !pending || in.Head().LSN != g.Promoted.LSN {
			return &redoubt.Error{Op: "return production to host", Object: g.Source, Err: fmt.Errorf("the failover was committed or changed, or its disks have been written to: %w", redoubt.ErrState)}
		}
		return nil
	})
	return err
}

// Volume returns a disk by its name.
func (in *Instance) Volume(disk string) (*blockdev.Volume, bool) { return in.disks.Volume(disk) }

// Writable reports whether the disks take writes.
func (in *Instance) Writable() bool { return in.disks.ReadOnly() == nil }

// ExportNames returns, by disk, the NBD names that only instances of the same generation have.
func (in *Instance) ExportNames() map[string]string {
	names := map[string]string{}
	for _, d := range in.Disks {
		names[d.Name] = d.Name + "@" + in.era(d.ID)
	}
	return names
}

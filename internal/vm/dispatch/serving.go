package dispatch

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/export"
)

// How a VM follows its production disks.
//
// Each change of the serving node starts an epoch. The placement keeps the epoch of the failover
// (export.Serving.First), so it needs no update. Only the node that has the current epoch open
// tends the VM and accepts its tunnels. After a move:
//
//  1. The old node closes the tunnels and drops their unanswered requests.
//  2. QEMU reconnects to the runner, which holds the connection.
//  3. The new node sends the usual order, with its address and the new epoch.
//  4. The runner closes any tunnel of an older epoch and connects QEMU, which resends its requests.
//
// A tunnel reaches the disks of one epoch only. A request that is still buffered in an abandoned
// tunnel can therefore never overwrite what QEMU has written since.
//
// If the disks have another generation than the VM was started on, they may lack writes that the
// guest has not flushed. Its tunnels are then refused, and it is restarted under a new ID.

// serving returns a group and how its production is served.
func (d *Dispatcher) serving(id redoubt.GroupID) (catalog.Group, export.Serving) {
	g, _ := d.catalog.Group(id)
	return g, export.ServingOf(d.catalog, g)
}

// nameOf returns the name of the placement of an export that has not ended.
func (d *Dispatcher) nameOf(in *export.Instance) string {
	if _, s := d.serving(in.Group); in.Kind == export.KindFailover && s.First <= in.Epoch {
		return in.UUID + "/" + export.ProductionID(s.First)
	}
	return in.UUID + "/" + in.ID
}

// movedOn reports whether the production that in served continues in a later epoch.
func (d *Dispatcher) movedOn(in *export.Instance) bool {
	g, s := d.serving(in.Group)
	continued := s.First <= in.Epoch && in.Epoch < g.Epoch
	return in.Kind == export.KindFailover && g.UUID == in.UUID && continued
}

// instance returns the placement's export if this node serves it.
func (d *Dispatcher) instance(p *Placement) *export.Instance {
	id := p.Export
	if p.Epoch != 0 {
		_, s := d.serving(p.Group)
		if s.First != p.Epoch {
			return nil
		}
		id = export.ProductionID(s.Epoch)
	}
	for _, in := range d.exports.Instances() {
		if in.UUID == p.UUID && in.ID == id {
			return in
		}
	}
	return nil
}

// mayContinue reports whether in has every write that the VM has made. boot is this host's boot ID.
func (p *Placement) mayContinue(in *export.Instance, boot string) bool {
	if p.Generation != "" {
		return p.Generation == in.ClientGeneration()
	}
	return p.Export == in.ID && p.Boot == boot
}

// bind records which disks the VM runs on, for mayContinue.
func (p *Placement) bind(in *export.Instance, boot string) {
	if p.Boot = boot; p.Epoch != 0 {
		p.Generation = in.ClientGeneration()
	}
}

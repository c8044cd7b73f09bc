package home

import (
	"cmp"
	"errors"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// obstacle returns why the machine may not be shut down for a planned failover, or nil.
func (k *Reconciler) obstacle(d *libvirt.Domain) error {
	if err := cmp.Or(k.checkDisks(d), k.checkCopied(d)); err != nil {
		return err
	}
	askedToStop := d.State != libvirt.Off && k.records.now().Stopping == d.Run
	if problem, hint := d.Suspension(); problem != "" && !askedToStop {
		return &redoubt.Error{Op: "shut down VM", Object: d.Name, Err: errors.New(problem), Hint: "on " + k.host.Config.Name + ", " + hint}
	}
	return k.busy()
}

// noteObstacle adds the result of obstacle to a status, so that the site can tell beforehand.
func (k *Reconciler) noteObstacle(m *adminv1.Machine, d *libvirt.Domain) {
	if err := k.obstacle(d); err != nil {
		m.Obstacle, m.ObstacleHint = redoubt.Clip(err.Error(), 1000), redoubt.Clip(redoubt.Hint(err), 1000)
	}
}

// ReportedObstacle returns why the source of g would refuse to shut its machine down for a planned
// failover, as it last reported. It returns nil if there is no reason, or if the source is too old
// to report one.
func ReportedObstacle(c *catalog.Catalog, g catalog.Group) error {
	r := lastReport(c, g)
	if r.Machine.GetObstacle() == "" {
		return nil
	}
	return &redoubt.Error{Op: "start a planned failover of", Object: string(g.ID), Err: redoubt.NewRemoteError(vm.Printable(r.Machine.Obstacle), redoubt.ErrUnavailable), Hint: vm.Printable(r.Machine.ObstacleHint)}
}

package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
)

// rollbackKind asks CheckFailover about a rollback. That is not a job; see rollback.go.
// The point must be given as a position.
const rollbackKind = "rollback"

// disconnectWait is how long a client that has just exited may still count as connected, and a VM
// that has just stopped as running. A host inspects its VMs every two seconds.
const disconnectWait = 4 * time.Second

func (s *failovers) rollbackPreflight(r *adminv1.CheckFailoverRequest) *preflight {
	p := &preflight{failovers: s, request: r, kind: catalog.JobUnplanned, id: redoubt.GroupID(r.GetGroup())}
	if g, _ := s.target.Node.Catalog().Group(p.id); states.Writer(g.Writer).IsNode() {
		p.kind = catalog.JobChange
	}
	p.checks = append(p.checks, (*preflight).checkNode, (*preflight).checkRoom, (*preflight).checkPoint, (*preflight).checkRollbackHost)
	return p
}

// checkRollbackHost checks that the host can receive the point's disks, and that they are unused at both sites.
func (p *preflight) checkRollbackHost(ctx context.Context) {
	var disks []*adminv1.Disk
	var err error
	if !retryFor(ctx, reconnectWait, func() bool { disks, err = p.readAtHost(ctx, p.id); return err == nil }) {
		p.refuse("host", redoubt.ErrUnavailable, fmt.Sprintf("cannot read the disks on host %s: %v", p.g.Source, err),
			"start redoubtd on the host, and open its port to the nodes; if the host has lost the group, fail over and commit, then run redoubt group adopt there")
		return
	}
	atPoint := p.target.Node.Catalog().DisksAt(p.id, admin.ToPosition(p.request.GetPoint().GetPosition()))
	for _, d := range atPoint {
		if !slices.ContainsFunc(disks, func(k *adminv1.Disk) bool { return k.Name == d.Name }) {
			p.refuse("host", redoubt.ErrState, "the recovery point has the disk "+d.Name+", which the host no longer has",
				"fail over to the point and commit, add the disk on the host, and repeat the rollback")
			return
		}
	}
	p.pass("host", "%s has the disks of the recovery point", p.g.Source)
	for _, k := range disks {
		if !slices.ContainsFunc(atPoint, func(d redoubt.Disk) bool { return d.Name == k.Name }) {
			p.warn("host", "the recovery point does not have disk "+k.Name+", so the rollback leaves that disk as it is",
				"check its data before you use it, or choose a later point")
		}
	}
	var users []string
	if !retryFor(ctx, disconnectWait, func() bool { users = p.diskUsers(ctx); return len(users) == 0 }) {
		p.refuse("clients", redoubt.ErrState, strings.Join(users, "; "),
			"shut the VM down, or stop the applications and unmount and detach the disks, or disconnect the iSCSI initiators; a whole server must fail over, and return through its rescue system")
		return
	}
	p.pass("clients", "the disks are not in use")
}

// diskUsers describes what uses the group's disks on its host, or its production disks on this node.
func (p *preflight) diskUsers(ctx context.Context) (users []string) {
	atHost, err := callHost(ctx, p.peers, sourcePatience, client.ListExports, &adminv1.ListExportsRequest{Group: string(p.id)})
	if err != nil {
		return []string{"cannot ask the host whether the disks are in use: " + err.Error()}
	}
	for _, x := range slices.Concat(atHost.GetExports(), p.exports(p.id)) {
		for _, d := range x.Disks {
			if d.Clients > 0 && (x.Kind == "production" || x.Kind == "failover") {
				users = append(users, describeUsers(d, x.Node))
			}
		}
	}
	if !dispatch.IsMachine(p.g.Disks) {
		return users
	}
	// A machine with snapshot capture is no NBD client.
	if m := p.machineAtHost(ctx, p.id); m != nil && m.State != states.VMOff && m.State != states.VMMissing {
		users = append(users, "host "+p.g.Source+" does not report that the machine is off")
	}
	if p.target.Dispatcher.Placement(p.id, "").Runs() {
		users = append(users, "the VM runs at the secondary site")
	}
	return users
}

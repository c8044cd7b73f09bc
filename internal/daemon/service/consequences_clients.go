package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// This file finds the clients that a failover, a failback or the end of a test cuts off.

const (
	// exitWait is how long a client that has just exited may still be listed.
	exitWait = 1500 * time.Millisecond

	stopClientsHint = "first stop the applications and unmount the disk"
	opDisconnect    = "disconnect the clients of"
)

// onceSettled returns the result of look. While that has something which ctx does not accept, it
// looks again for a moment.
func onceSettled(ctx context.Context, look func() []*adminv1.Consequence) (list []*adminv1.Consequence) {
	retryFor(ctx, exitWait, func() bool {
		list = look()
		return acceptsAll(ctx, list...)
	})
	return list
}

func acceptsAll(ctx context.Context, list ...*adminv1.Consequence) bool {
	return admin.RequireAccepted(ctx, "", "", list) == nil
}

// cutOff returns a consequence for each user of a disk, so that accepting one does not accept a
// later one, and the exit of one changes nothing for the others. effect says what happens to them.
func cutOff(x *adminv1.Export, d *adminv1.Disk, effect, hint string) (list []*adminv1.Consequence) {
	if d.Clients == 0 {
		return nil
	}
	var users []*adminv1.Disk
	for _, program := range d.Programs {
		users = append(users, &adminv1.Disk{Name: d.Name, Programs: []string{program}})
	}
	if d.UnknownClients > 0 || users == nil {
		users = append(users, &adminv1.Disk{Name: d.Name, UnknownClients: d.UnknownClients})
	}
	users[0].Mounts = d.Mounts
	for _, u := range users {
		subject := fmt.Sprint(x.Group, "/", x.Id, "/", d.Name, "/", u.Programs, u.UnknownClients)
		c := loss(admin.KindClients, subject, describeUsers(u, x.Node)+": "+effect, hint)
		c.Group, c.Disk, c.Place, c.Count = x.Group, d.Name, x.Node, max(1, uint64(u.UnknownClients))
		list = append(list, c)
	}
	return list
}

// flushedAndCutOff is cutOff for a planned failover or a failback, which flush mounted file systems.
func flushedAndCutOff(x *adminv1.Export, d *adminv1.Disk) []*adminv1.Consequence {
	effect, hint := ", and data that they have not yet written to the disk is lost", stopClientsHint
	if len(d.Mounts) > 0 {
		effect = " after flushing the file systems, so running applications fail"
	}
	if d.UnknownClients > 0 {
		hint += "; otherwise, all clients that use TCP or run in a container are refused afterwards, until you readmit them"
	}
	return cutOff(x, d, "a failover or failback disconnects these clients"+effect, hint)
}

// plannedClients returns what a planned failover does to the clients of a host's export. Those that
// hooks freeze need no acceptance, and a VM is shut down.
func plannedClients(exports []*adminv1.Export, isMachine bool) (list []*adminv1.Consequence) {
	for _, x := range exports {
		for _, d := range x.Disks {
			switch {
			case x.Kind != "production":
			case d.Unfrozen:
				list = append(list, flushedAndCutOff(x, d)...)
			case !isMachine:
				list = append(list, forced(cutOff(x, d, "the group's hooks freeze these clients, and the failover disconnects them", ""))...)
			}
		}
	}
	return list
}

// failbackClients returns what a failback does to the clients of the production disks, which may be nil.
func failbackClients(x *adminv1.Export, shutsDown bool) (list []*adminv1.Consequence) {
	if !shutsDown {
		list = poweredOff(x)
	}
	for _, d := range usedByOthers(x) {
		list = append(list, flushedAndCutOff(x, d)...)
	}
	return list
}

// replacedClients returns what happens to the users of production disks that are closed without a flush.
func replacedClients(x *adminv1.Export) []*adminv1.Consequence {
	list := poweredOff(x)
	for _, d := range usedByOthers(x) {
		list = append(list, cutOff(x, d, "this disconnects these clients, and data that they have not yet written to the disk is lost", stopClientsHint)...)
	}
	return list
}

// poweredOff returns the loss of the VM that runs on an export, if one does.
func poweredOff(x *adminv1.Export) []*adminv1.Consequence {
	p := x.GetPlacement()
	if !isRunning(p) {
		return nil
	}
	c := loss(admin.KindClients, x.Group+"/"+x.Id+"/vm", fmt.Sprintf("the VM of group %s runs on %s, and is powered off without a shutdown", x.Group, p.Runner), "first shut the VM down")
	c.Group, c.Place, c.Count = x.Group, p.Runner, 1
	return []*adminv1.Consequence{c}
}

func isRunning(p *adminv1.Placement) bool {
	return slices.Contains([]runner.State{runner.Booting, runner.Ready, runner.Unproven, runner.Paused}, runner.State(p.GetState()))
}

// usedByOthers returns the disks of an export that have a client other than its own VM. The VM has
// one connection to each disk, which can outlast a runner that is lost.
func usedByOthers(x *adminv1.Export) (disks []*adminv1.Disk) {
	p := x.GetPlacement()
	mayBeConnected := p.GetRunner() != "" && runner.State(p.GetState()) != runner.Off
	for _, d := range x.GetDisks() {
		onlyVM := mayBeConnected && d.Clients == 1 && len(d.Mounts) == 0
		if d.Clients > 0 && !onlyVM {
			disks = append(disks, d)
		}
	}
	return disks
}

// exportsOn returns the exports of a group on a node, or nil if that node does not answer in time.
func (s *failovers) exportsOn(ctx context.Context, node redoubt.NodeID, id redoubt.GroupID, patience time.Duration) []*adminv1.Export {
	if node == redoubt.NodeID(s.node.Name) {
		return s.exports(id)
	}
	r, _ := callDaemon(ctx, s.peers, node, patience, client.ListExports, &adminv1.ListExportsRequest{Group: string(id)})
	return r.GetExports()
}

// productionOf returns the production disks of a group with their clients on all nodes. It returns
// nil unless a node serves them and answers in time.
func (s *failovers) productionOf(ctx context.Context, g catalog.Group, patience time.Duration) *adminv1.Export {
	node, ok := states.Writer(g.Writer).Node()
	if !ok {
		return nil
	}
	for _, x := range s.exportsOn(ctx, redoubt.NodeID(node), g.ID, patience) {
		if x.Kind == string(export.KindFailover) {
			return x
		}
	}
	return nil
}

// CheckHostClients refuses to stop the writes for a planned failover while the group has a client
// that was not accepted when the job began. It is for hosts.
func (s *Service) CheckHostClients(ctx context.Context, id redoubt.GroupID, accepted []string) error {
	ctx = admin.Accepting(ctx, accepted...)
	list := onceSettled(ctx, func() []*adminv1.Consequence { return plannedClients(s.status.primary.exports(id), false) })
	return admin.RequireAccepted(ctx, opDisconnect, string(id), list)
}

// CheckProductionClients is CheckHostClients for a failback. It is for nodes. The VM does not count,
// because none can start during a failback.
func (s *Service) CheckProductionClients(ctx context.Context, id redoubt.GroupID, accepted []string) error {
	ctx = admin.Accepting(ctx, accepted...)
	g, _ := s.router.target.Node.Catalog().Group(id)
	list := onceSettled(ctx, func() []*adminv1.Consequence {
		return failbackClients(s.failovers.productionOf(ctx, g, inUsePatience), true)
	})
	return admin.RequireAccepted(ctx, opDisconnect, string(id), list)
}

// checkingClients returns a context whose planned failover or failback checks for new clients before
// it stops the writes, unless the request accepts any client.
func checkingClients(ctx context.Context) context.Context {
	if acceptsAll(ctx, loss(admin.KindClients, "any client", "", "")) {
		return ctx
	}
	return export.AcceptingOnly(ctx, admin.Accepted(ctx))
}

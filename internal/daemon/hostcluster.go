package daemon

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// newClusterMember returns the part of a host that follows VMs between the hosts in libvirt.cluster.
func newClusterMember(n *node, site rpc.CallFunc, gate *move.Gate) *hostcluster.Member {
	return &hostcluster.Member{Name: n.cfg.Name, Hosts: n.cfg.Libvirt.Cluster, Call: site, Groups: n.groups,
		Hypervisor: libvirt.New(n.cfg.Libvirt.Socket), Logger: n.log,
		Gate: func(ctx context.Context, reasons map[string]string) error {
			return gate.Replace(ctx, "cluster", reasons)
		}}
}

// newFence returns the part of a host that stops failed-over VMs whose groups it cannot open.
func newFence(n *node, site rpc.CallFunc, gate *move.Gate) *hostcluster.Fence {
	return &hostcluster.Fence{Call: site, Unopened: n.groups.UnopenedVMs, Hypervisor: libvirt.New(n.cfg.Libvirt.Socket), Logger: n.log,
		Gate: func(ctx context.Context, reasons map[string]string) error {
			return gate.Replace(ctx, "unopened", reasons)
		}}
}

// serveClusters has a node answer the members of the hosts' clusters.
func (t *targetRole) serveClusters(n *node) {
	(&hostcluster.Site{Cluster: t.node, Now: n.machine.Now, Logger: n.log}).Serve(t.hosts)
}

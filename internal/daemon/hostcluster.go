package daemon

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// newClusterMember returns the part of a host that follows VMs between the hosts in libvirt.cluster.
// On Proxmox that list defaults to the cluster's nodes.
func newClusterMember(n *node, site rpc.CallFunc, gate *move.Gate) *hostcluster.Member {
	m := &hostcluster.Member{Name: n.cfg.Name, Hosts: n.cfg.Libvirt.Cluster, Call: site, Groups: n.groups,
		Hypervisor: n.virt, Logger: n.log,
		Gate: func(ctx context.Context, reasons map[string]string) error {
			return gate.Replace(ctx, "cluster", reasons)
		}}
	p, ok := n.virt.(*proxmox.Conn)
	if !ok {
		return m
	}
	if m.Enforce = gate.Fence; len(m.Hosts) == 0 {
		m.FindHosts = func() ([]string, error) {
			local, all, err := p.Nodes()
			if local != n.cfg.Name { // the other daemons would not know this one
				return nil, err
			}
			return all, err
		}
	}
	return m
}

// newFence returns the part of a host that stops failed-over VMs whose groups it cannot open.
func newFence(n *node, site rpc.CallFunc, gate *move.Gate) *hostcluster.Fence {
	return &hostcluster.Fence{Call: site, Unopened: n.groups.UnopenedVMs, Hypervisor: n.virt, Logger: n.log,
		Gate: func(ctx context.Context, reasons map[string]string) error {
			return gate.Replace(ctx, "unopened", reasons)
		}}
}

// serveClusters has a node answer the members of the hosts' clusters.
func (t *targetRole) serveClusters(n *node) {
	(&hostcluster.Site{Cluster: t.node, Now: n.machine.Now, Logger: n.log}).Serve(t.hosts)
}

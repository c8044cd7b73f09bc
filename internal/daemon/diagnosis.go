package daemon

import (
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

// serveDiagnosis sets up this daemon's part in "redoubt doctor". It comes before serveHosts.
func serveDiagnosis(n *node, svc *service.Service, tgt *targetRole) {
	if tgt != nil {
		doctor.ServeHello(tgt.hosts, n.cfg.Name, n.machine.Now)
	}
	svc.DescribeComputer(func() *doctor.Computer {
		c := &doctor.Computer{Config: n.cfg, Fstab: n.machine.Fstab, Now: n.machine.Now, Dial: n.dial(netmux.ProtoSite, pki.RoleTarget)}
		if n.groups != nil {
			c.Directories = n.groupDirectories
		}
		switch {
		case tgt != nil:
			c.Nodes = otherNodes(n, tgt)
		case n.cfg.Source != nil:
			c.Nodes, c.Dial = doctor.NodesOf(n.cred, n.tunnels.source.Nodes()), n.dialSite(netmux.ProtoSite)
		case n.cfg.Runner != nil:
			c.Nodes = doctor.NodesOf(n.cred, enrol.Nodes(n.cred, n.cfg.Runner.Targets))
		default:
			c.Nodes = doctor.NodesOf(n.cred, n.relayNodes())
		}
		return c
	})
}

// otherNodes returns the other members of the cluster or, until this node knows any, those of its configuration.
func otherNodes(n *node, tgt *targetRole) (out []doctor.Node) {
	known := tgt.node.Catalog().Nodes()
	for _, m := range known {
		if m.State.Member() && string(m.ID) != n.cfg.Name {
			out = append(out, doctor.Node{Addr: netmux.At(m.ID, m.Addr)})
		}
	}
	if len(known) > 0 {
		return out
	}
	for _, b := range n.cfg.Target.Bootstrap {
		if string(b.Name) != n.cfg.Name {
			out = append(out, doctor.Node{Addr: netmux.At(b.Name, b.Address)})
		}
	}
	return append(out, doctor.NodesOf(n.cred, n.cfg.Target.Join)...)
}

func (n *node) groupDirectories() (dirs []string) {
	for _, g := range n.groups.InForce() {
		dirs = append(dirs, g.Settings["journal.dir"].Value)
		for _, d := range g.Disks {
			dirs = append(dirs, doctor.ImageDirectory(d.Path)...)
		}
	}
	return dirs
}

package service

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
)

// domainNames has the name of each protected machine, and the runner that it is mapped to, if any.
type domainNames map[redoubt.GroupID]struct{ name, runner string }

func (s *runners) domainNames() domainNames {
	c, names := s.target.Node.Catalog(), domainNames{}
	for _, g := range c.Groups() {
		name := home.Reported(c, &adminv1.Group{Id: string(g.ID), Uuid: g.UUID}).GetName()
		if name != "" && g.State != catalog.StateUnprotected && dispatch.IsMachine(g.Disks) {
			m, _ := s.target.Dispatcher.Mapping(g.ID) // its own check tells
			names[g.ID] = struct{ name, runner string }{name, m["runner"]}
		}
	}
	return names
}

// clashes names the machines that may take a machine's name at a runner.
func (n domainNames) clashes(f dispatch.Fit) (out []string) {
	for id, other := range n {
		if id != f.Group && other.name == n[f.Group].name && (other.runner == "" || other.runner == f.Runner) {
			out = append(out, fmt.Sprintf("the VM of group %s is also named %s, and a runner can start only one of them: rename one on its host with virsh domrename, or give each its own runner with redoubt vm map --group GROUP runner=NAME", id, other.name))
		}
	}
	slices.Sort(out)
	return out
}

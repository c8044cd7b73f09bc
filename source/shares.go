package source

import "github.com/redoubt-dr/redoubt"

// Served is what a program needs to pass a group's disks on to clients of its own.
type Served struct {
	Group  redoubt.GroupID
	UUID   string
	Disks  []redoubt.Disk
	Socket string
	// Names has, by disk, the NBD name that only its present generation has. It is empty if the
	// group's machine keeps its own disks.
	Names map[string]string
	// Writer is false once a failover has stopped or fenced the disks.
	Writer    bool
	PowerCuts PowerCuts
}

// Served describes the group's exports. It does not wait for a change of role that is under way.
func (g *Group) Served() Served {
	_, stopped := g.authority.stopped()
	now := g.authority.snapshot()
	x := Served{Group: g.cfg.Name, UUID: now.id.UUID, Disks: now.id.Disks, Socket: g.exports.socket, Names: map[string]string{}, PowerCuts: g.interference.powerCuts}
	if g.servesDisks {
		x.Writer = now.role.Mode == ModeWriter && !stopped
		for _, d := range x.Disks {
			x.Names[d.Name] = d.Name + "@" + g.exports.era(now.role, d.ID)
		}
	}
	return x
}

// Folder returns the directory of the group's own files. It is deleted with the group.
func (g *Group) Folder() string { return g.folder() }

func (c *core) withdrawShares() (initiators []string, resume func()) {
	if c.host.WithdrawShares == nil {
		return nil, func() {}
	}
	return c.host.WithdrawShares(c.cfg.Name)
}

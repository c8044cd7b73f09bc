package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	registry "github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// A siteRequest is a request that names this host, and so comes from the secondary site. The host
// applies these rules itself, whoever the caller is, because it does not trust the nodes. They keep
// the site from having root open or run anything here.
type siteRequest struct {
	node      Node
	op, group string
}

func (q siteRequest) refuse(is error, why, hint string) error {
	return &redoubt.Error{Op: q.op, Object: q.group, Err: fmt.Errorf("%s: %w", why, is), Hint: hint}
}

func (q siteRequest) onHostOnly(what string) error {
	return q.refuse(redoubt.ErrDenied, what+" only on the host itself", "run the command on "+q.node.Name+" as root, without --host")
}

func (q siteRequest) allowed() error { return q.node.Config.CheckRemoteProtect(q.op, q.group) }

// hostOnlySetting reports whether the site may not set a key. Without nbd.clients, a port is served
// without TLS.
func hostOnlySetting(key string) bool { return config.HostOnly(key) || key == "nbd.clients" }

// mayChange checks the settings and the new disks of a group, which need not exist.
func (q siteRequest) mayChange(keys []string, disks []*adminv1.ConfiguredDisk) error {
	if err := q.allowed(); err != nil {
		return err
	}
	if i := slices.IndexFunc(keys, hostOnlySetting); i >= 0 {
		return q.onHostOnly(keys[i] + " can be set")
	}
	if len(disks) == 0 {
		return nil
	}
	if err := q.mayChangeDisks(); err != nil {
		return err
	}
	offered := q.node.Groups.Candidates()
	for _, g := range q.node.Groups.InForce() { // A command can be repeated. The registry refuses a disk of another group.
		for _, d := range g.Disks {
			if !isMachineGroup(g) {
				offered = append(offered, registry.Candidate{Path: d.Path})
			}
		}
	}
	for _, d := range disks {
		i := slices.IndexFunc(offered, func(c registry.Candidate) bool { return c.Path == d.GetPath() })
		if i >= 0 {
			offered[i].Problem = offered[i].Recheck()
		}
		switch {
		case i < 0: // The answer is the same whether or not the path exists.
			return q.refuse(redoubt.ErrDenied, fmt.Sprintf("host %s does not offer %q to the secondary site", q.node.Name, d.GetPath()),
				"run `redoubt disk list --host "+q.node.Name+"` to see the disks that it offers; "+offerHint(q.node.Name))
		case offered[i].Problem != "":
			return q.refuse(redoubt.ErrState, "cannot use "+d.GetPath()+": "+offered[i].Problem, "correct that on "+q.node.Name+", or run the command there as root, without --host")
		case d.GetName() == vm.DefinitionDisk || registry.NameFor(d.GetPath(), nil) == vm.DefinitionDisk: // The host would take its content for a VM to define.
			return q.refuse(redoubt.ErrInvalid, "the disk name "+vm.DefinitionDisk+" is reserved", "choose another name for the disk and its file")
		}
	}
	return nil
}

func offerHint(host string) string {
	return "to offer another disk, add it to source.remote_disks in redoubtd.yaml on " + host + ", and run systemctl reload redoubtd"
}

// mayChangeDisks refuses a group whose disks belong to a VM or a server, or to the configuration file.
func (q siteRequest) mayChangeDisks() error {
	if err := q.allowed(); err != nil {
		return err
	}
	for _, g := range q.node.Groups.InForce() {
		switch {
		case g.Name != q.group:
		case isMachineGroup(g):
			return q.refuse(redoubt.ErrState, "the group is a VM or a server", "its disks follow those of the machine; to end its protection, release the VM or server")
		case g.From == registry.FromFile:
			return q.refuse(redoubt.ErrState, "the group is defined in the configuration file", "change redoubtd.yaml on "+q.node.Name+", and reload redoubtd")
		}
	}
	return nil
}

func isMachineGroup(g registry.Group) bool {
	return g.Captured() || slices.ContainsFunc(g.Disks, func(d registry.Disk) bool { return d.Name == vm.DefinitionDisk })
}

// mayCreate checks a request that creates a group, or changes the one that has its disks.
func (q siteRequest) mayCreate(r *adminv1.CreateGroupRequest) error {
	if r.GetAdopt() {
		return q.onHostOnly("a group can be adopted")
	}
	q.group = cmp.Or(q.group, q.node.Name) // The only other default is a group that has one of the offered disks.
	return q.mayChange(slices.Sorted(maps.Keys(r.GetSettings())), r.GetDisks())
}

// mayDelete leaves it to the group to refuse while it has clients or unreplicated writes.
func (q siteRequest) mayDelete(force bool) error {
	if force {
		return q.onHostOnly("--force can be used")
	}
	return q.mayChangeDisks()
}

// mayRemove refuses to disconnect the clients of a disk, which only a removal on the host can accept.
func (q siteRequest) mayRemove(host Source, disk string) error {
	if err := q.mayChangeDisks(); err != nil {
		return err
	}
	if g := protectedHere(host, redoubt.GroupID(q.group)); g != nil && g.Status().Clients[disk] > 0 {
		return q.hasClients(disk)
	}
	return nil
}

func (q siteRequest) hasClients(disk string) error {
	return q.refuse(redoubt.ErrState, "clients are connected to disk "+disk, "on "+q.node.Name+", stop the clients, or unmount the disk and run redoubt disk detach")
}

package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	registry "github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/source"
)

// This file has the rules of the calls that take a disk from its clients, or erase a part of it.

func init() {
	addRule("RemoveDisk", (*Service).assessRemoveDisk)
	addRule("DeleteGroup", (*Service).assessDeleteGroup)
	addRule("GrowDisk", (*Service).assessGrowDisk)
	addRule("UnshareDisk", (*Service).assessUnshare)
	addRule("ChangeGroup", (*Service).assessChangeGroup)
	addRule("CreateGroup", (*Service).assessCreateGroup)
}

func (s *Service) assessRemoveDisk(ctx context.Context, r *adminv1.RemoveDiskRequest) (list []*adminv1.Consequence, _ error) {
	host := s.configuration.node
	g := protectedHere(s.router.source, redoubt.GroupID(r.GetGroup()))
	if g == nil || host.refuseShared("", r.GetGroup(), r.GetDisk()) != nil {
		return nil, nil
	}
	unused := func() bool { return g.Status().Clients[r.GetDisk()] == 0 }
	if r.GetHost() == "" && !retryFor(ctx, exitWait, unused) { // The handler never lets the site disconnect clients.
		list = append(list, host.disconnected(g, r.GetGroup(), r.GetDisk()))
	}
	list = append(list, host.leftInImages(g.Status())...)
	if len(list) > 0 && !host.Groups.CanRemoveDisk(ctx, r.GetGroup(), r.GetDisk()) {
		return nil, nil
	}
	return list, nil
}

// disconnected describes the disconnection of the clients of a disk on this host.
func (n Node) disconnected(g *source.Group, group, disk string) *adminv1.Consequence {
	u, _ := g.Users(disk)
	users := describeUsers(&adminv1.Disk{Name: disk, Programs: u.Programs, Mounts: u.Mounts, UnknownClients: uint32(u.Unknown)}, n.Name)
	c := loss(admin.KindClients, fmt.Sprint("disconnect ", group, " ", users), users+": these clients would be disconnected, and lose the data that they have not yet written to the disk",
		stopClientsHint)
	c.Group, c.Disk, c.Place, c.Count = group, disk, n.Name, uint64(max(len(u.Programs)+u.Unknown, 1))
	return c
}

// leftInImages points out writes that are not on their way to the secondary site. They are no loss,
// because an image gets all its writes before it leaves its group.
func (n Node) leftInImages(st source.Status) []*adminv1.Consequence {
	replicating := st.Sender != nil && st.Sender.Connected
	if replicating || st.Capture != nil || st.Acked >= st.Head.LSN {
		return nil
	}
	c := notice(fmt.Sprintf("the latest writes to group %s are in no recovery point, so keep the images on %s", st.ID, n.Name))
	c.Group, c.Place, c.Oldest = string(st.ID), n.Name, stamp(st.AckedAt)
	return []*adminv1.Consequence{c}
}

// assessDeleteGroup shows what force overrides. Without it, the handler refuses all of that.
func (s *Service) assessDeleteGroup(_ context.Context, r *adminv1.DeleteGroupRequest) (list []*adminv1.Consequence, _ error) {
	if !r.GetForce() || r.GetHost() != "" {
		return nil, nil
	}
	host := s.configuration.node
	g := protectedHere(s.router.source, redoubt.GroupID(r.GetGroup()))
	if g == nil { // If the group could not be opened, its journal is kept.
		return nil, nil
	}
	st := g.Status()
	for _, d := range st.Disks {
		if st.Clients[d.Name] > 0 {
			list = append(list, host.disconnected(g, r.GetGroup(), d.Name))
		}
	}
	if st.Role.Mode != source.ModeWriter {
		return append(forced(list), notice(fmt.Sprintf("group %s has failed over, so the images on %s would stay out of date", st.ID, host.Name))), nil
	}
	return append(forced(list), host.leftInImages(st)...), nil
}

func (s *Service) assessGrowDisk(_ context.Context, r *adminv1.GrowDiskRequest) ([]*adminv1.Consequence, error) {
	host, id := s.configuration.node, redoubt.GroupID(r.GetGroup())
	g := protectedHere(s.router.source, id)
	if !r.GetZero() || g == nil || g.Captured() || g.Role().Mode != source.ModeWriter {
		return nil, nil
	}
	if r.GetHost() != "" {
		if err := (siteRequest{host, "grow a disk of", r.GetGroup()}).allowed(); err != nil {
			return nil, err
		}
	}
	st := g.Status()
	i := slices.IndexFunc(st.Disks, func(d redoubt.Disk) bool { return d.Name == r.GetDisk() })
	if i < 0 || r.GetSize() > redoubt.MaxDiskSize {
		return nil, nil
	}
	path, from := st.Paths[r.GetDisk()], st.Disks[i].Size
	why, err := registry.WhyNotEmpty(path, int64(from), int64(cmp.Or(r.GetSize(), redoubt.MaxDiskSize)))
	if err != nil {
		return nil, &redoubt.Error{Op: "read the added space of", Object: path, Err: err}
	} else if why == "" {
		return nil, nil
	}
	c := loss(admin.KindIrreversible, fmt.Sprint("zero ", st.UUID, " ", r.GetDisk(), " ", from),
		fmt.Sprintf("the space after the first %s of %s is in no recovery point and would be erased, and it %s", admin.FormatSize(from), path, why), "to keep its content, omit --zero")
	c.Group, c.Disk, c.Place = r.GetGroup(), r.GetDisk(), host.Name
	return []*adminv1.Consequence{c}, nil
}

// assessUnshare shows whom force logs out. Without it, the handler refuses a share with sessions.
func (s *Service) assessUnshare(_ context.Context, r *adminv1.UnshareDiskRequest) (list []*adminv1.Consequence, _ error) {
	if !r.GetForce() {
		return nil, nil
	}
	own, g, err := s.shares.locate(r.GetGroup(), r.GetTest())
	if err != nil {
		return nil, err
	}
	var all []sharing.Status
	if own != nil {
		all = s.shares.node.Shares.Shares(own)
	} else {
		all = s.router.target.Shares.Shares(g)
	}
	for _, share := range sharing.Messages(all) {
		if share.Disk != r.GetDisk() || share.Test != r.GetTest() {
			continue
		}
		for _, session := range share.Sessions {
			c := loss(admin.KindClients, fmt.Sprint("log out ", r.GetGroup(), " ", share.Disk, " ", session.Initiator, " ", session.Address),
				fmt.Sprintf("iSCSI initiator %s would be logged out of disk %s, and lose the data that it has not yet written", session.Initiator, share.Disk), "first take the disk offline there, and disconnect it")
			c.Group, c.Disk, c.Place, c.Count = r.GetGroup(), share.Disk, cmp.Or(share.Node, s.shares.node.Name), 1
			list = append(list, c)
		}
	}
	return forced(list), nil
}

// keyClients is the setting that lists who may use a group's disks over TCP.
const keyClients = "nbd.clients"

func (s *Service) assessChangeGroup(ctx context.Context, r *adminv1.ChangeGroupRequest) ([]*adminv1.Consequence, error) {
	list := heldLabels(s.relabelled(ctx, r.GetGroup(), r.GetLabels(), r.GetUnlabel()))
	if r.GetHost() != "" {
		return list, nil
	}
	return append(list, s.revokedClients(protectedHere(s.router.source, redoubt.GroupID(r.GetGroup())), r.GetSettings())...), nil
}

func (s *Service) assessCreateGroup(ctx context.Context, r *adminv1.CreateGroupRequest) ([]*adminv1.Consequence, error) {
	name := s.groupToCreate(r)
	list := heldLabels(s.relabelled(ctx, name, r.GetLabels(), nil))
	if !r.GetOrChange() || r.GetHost() != "" {
		return list, nil
	}
	return append(list, s.revokedClients(protectedHere(s.router.source, redoubt.GroupID(name)), r.GetSettings())...), nil
}

// revokedClients describes the connected clients that new settings no longer list. g may be nil.
func (s *Service) revokedClients(g *source.Group, settings map[string]string) (list []*adminv1.Consequence) {
	allowed, sets := settings[keyClients]
	if !sets || g == nil {
		return nil
	}
	group := string(g.Served().Group)
	for _, name := range notListed(g.TLSClients(), allowed) {
		c := loss(admin.KindClients, "revoke "+group+" "+name, fmt.Sprintf("client %s is connected to group %s, and would be disconnected, because the new %s does not list it", name, group, keyClients),
			"list all clients that keep their access, or stop that client first")
		c.Group, c.Place, c.Count = group, s.configuration.node.Name, 1
		list = append(list, c)
	}
	return list
}

// notListed removes the names that a setting lists.
func notListed(names []string, setting string) []string {
	listed := strings.FieldsFunc(setting, isListSeparator)
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(listed, name) })
}

func isListSeparator(r rune) bool { return r == ',' || r == ' ' }

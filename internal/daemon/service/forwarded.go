package service

import (
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/target/export"
)

// withForwarded adds to this node's exports of a group the production disks that its socket forwards
// clients to. They replace those that the node served before a move and has not closed yet.
func (s *secondary) withForwarded(exports []*adminv1.Export, id redoubt.GroupID) []*adminv1.Export {
	if s.target == nil {
		return exports
	}
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	socket, serving, ok := s.target.Exports.Address(g)
	x := &adminv1.Export{Id: export.ProductionID(g.Epoch), Group: string(id), Kind: string(export.KindFailover), Socket: socket, Node: string(serving)}
	if !ok || slices.ContainsFunc(exports, func(e *adminv1.Export) bool { return e.Id == x.Id }) {
		return exports
	}
	x.Position = admin.FromPosition(g.Base())
	for _, d := range c.DisksAt(id, g.Base()) {
		x.Disks = append(x.Disks, &adminv1.Disk{Id: uint32(d.ID), Name: d.Name, Size: d.Size, Socket: socket, Export: d.Name, Uri: nbdURI(d.Name, socket)})
	}
	return append(slices.DeleteFunc(exports, func(e *adminv1.Export) bool { return e.Kind == x.Kind }), x)
}

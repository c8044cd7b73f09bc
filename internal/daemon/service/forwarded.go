package service

import (
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/target/export"
)

// withForwarded adds to this node's exports the production disks that its sockets forward clients to:
// those of one group, or of all if want is empty. They replace those that the node served before a
// move and has not closed yet.
func (s *secondary) withForwarded(exports []*adminv1.Export, want redoubt.GroupID) []*adminv1.Export {
	if s.target == nil {
		return exports
	}
	c := s.target.Node.Catalog()
	for _, g := range c.Groups() {
		if want != "" && g.ID != want {
			continue
		}
		socket, serving, ok := s.target.Exports.Address(g)
		x := &adminv1.Export{Id: export.ProductionID(g.Epoch), Group: string(g.ID), Kind: string(export.KindFailover), Socket: socket, Node: string(serving)}
		if !ok || slices.ContainsFunc(exports, func(e *adminv1.Export) bool { return e.Group == x.Group && e.Id == x.Id }) {
			continue
		}
		x.Position = admin.FromPosition(g.Base())
		for _, d := range c.DisksAt(g.ID, g.Base()) {
			x.Disks = append(x.Disks, &adminv1.Disk{Id: uint32(d.ID), Name: d.Name, Size: d.Size, Socket: socket, Export: d.Name, Uri: nbdURI(d.Name, socket),
				Clients: uint32(s.target.Exports.AddressClients(g, d.Name))})
		}
		sharing.Apply(x.Disks, slices.DeleteFunc(s.target.Shares.Shares(g), func(st sharing.Status) bool { return st.Node != s.node.Name }))
		exports = append(slices.DeleteFunc(exports, func(e *adminv1.Export) bool { return e.Group == x.Group && e.Kind == x.Kind }), x)
	}
	return exports
}

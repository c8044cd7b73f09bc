package service

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// waitingHere reports the groups that the secondary site protects for this host, and that the
// host does not have.
func (s *assessor) waitingHere() (out []health.Reason) {
	if s.node.Groups == nil || s.node.Groups.Trouble() != nil {
		return nil
	}
	for _, w := range s.node.Groups.Waiting() {
		out = append(out, waitingReason(w, "this host", "to configure the group on this host, run this with the disks' current paths: "))
	}
	return out
}

// waitingForHost reports a group of the secondary site whose host does not have it.
func (s *assessor) waitingForHost(g *adminv1.Group) []health.Reason {
	// A stream proves that the host has the group, also one that runs a version that reports nothing.
	ships := g.GetLink().GetConnected() && g.GetWriter() == catalog.SourceWriter(g.GetSource())
	if s.target.Specs == nil || ships || g.GetReverse().GetConnected() {
		return nil
	}
	stored, _ := s.target.Node.Catalog().Group(redoubt.GroupID(g.GetId()))
	w := s.target.Specs.Missing(stored)
	if w == nil {
		return nil
	}
	return []health.Reason{waitingReason(*w, stored.Source, "on "+stored.Source+", run this with the disks' current paths: ")}
}

func waitingReason(w groupspec.Waiting, host, hint string) health.Reason {
	hint += w.Command()
	switch {
	case w.Captured():
		hint = "on " + host + ", " + w.CapturedHint()
	case w.FailedOver:
		hint += "; add --create to create empty images"
	default:
		hint += "; if the disks are lost, first fail over at the secondary site"
	}
	return health.GroupWaiting.New(w.Name, host, w.DiskList(admin.FormatSize)).WithHint(hint)
}

func waitingGroups(all []groupspec.Waiting) (out []*adminv1.WaitingGroup) {
	for _, w := range all {
		g := &adminv1.WaitingGroup{Name: w.Name, FailedOver: w.FailedOver, Labels: w.Labels, Settings: w.Settings}
		for _, d := range w.Disks {
			g.Disks = append(g.Disks, &adminv1.WaitingDisk{Name: d.Name, Size: d.Size, OldPath: d.Path})
		}
		out = append(out, g)
	}
	return out
}

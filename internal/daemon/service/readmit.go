package service

import (
	"context"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// readmitClients lets unidentified NBD clients use the bare names of a group's disks on this computer again.
func (s *groups) readmitClients(ctx context.Context, id redoubt.GroupID) (err error) {
	var changed bool
	if here := protectedHere(s.source, id); here != nil {
		changed, err = here.ReadmitClients()
	} else if s.target != nil {
		changed, err = s.target.Exports.ReadmitClients(ctx, id)
	} else {
		_, err = s.source.Group(id)
	}
	if err == nil {
		effect.Note(ctx, changed)
	}
	return err
}

// refusedClients reports the disks whose bare names a computer refuses. names has the export name that it admits for each.
func refusedClients(computer string, id redoubt.GroupID, names map[string]string) (out []health.Reason) {
	for _, disk := range slices.Sorted(maps.Keys(names)) {
		out = append(out, health.ClientsRefused.For(id, computer, disk, names[disk]))
	}
	return out
}

// refusalWarnings is refusedClients for the disks that a host has listed.
func refusalWarnings(host string, id redoubt.GroupID, disks []*adminv1.Disk) (warnings []string) {
	names := map[string]string{}
	for _, d := range disks {
		if name := d.GetNewClientExport(); name != "" {
			names[d.GetName()] = name
		}
	}
	for _, r := range refusedClients(host, id, names) {
		warnings = append(warnings, r.Text+"; "+r.Hint)
	}
	return warnings
}

package daemon

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive/archiver"
	"github.com/redoubt-dr/redoubt/internal/archive/sitesettings"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/target"
)

// newArchiver returns the node's part in the archive. It is run after the daemon records events.
func (t *targetRole) newArchiver(n *node) *archiver.Archiver {
	return archiver.New(archiver.Options{
		Cluster: t.node, Keys: t.keys, History: t.store.History(), Schedules: t.policies.ArchiveSchedules,
		Open: func(ctx context.Context, id redoubt.GroupID, p redoubt.Position) (archiver.View, error) {
			return t.store.View(ctx, id, p)
		},
		PossibleDamage: func(id redoubt.GroupID, p redoubt.Position) bool {
			return target.DamageWarning(t.node.Catalog(), id, p) != ""
		},
		Dial: n.machine.Dial, Folders: n.folders, Record: func(e events.Event) { n.events.Record(e) }, Logger: n.log, Now: time.Now,
		SiteSettings: t.settingsReader().Read,
	})
}

func (t *targetRole) settingsReader() *sitesettings.Reader {
	return &sitesettings.Reader{Catalog: t.node.Catalog, Policies: t.policies, Recovery: t.keys.Recovery, Keys: t.keys, Mappings: dispatch.ExportMappings,
		Shares:  func(withSecrets bool) ([]*adminv1.ShareDiskRequest, error) { return t.shares.Export(withSecrets) },
		VCenter: func(withPassword bool) (vcenter.Connection, error) { return t.guests.Export(withPassword) },
		Archive: func() (*adminv1.SetArchiveRequest, error) { return t.archiver.Export() }} // These three may be created later.
}

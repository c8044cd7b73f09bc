package daemon

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
)

// sendAlerts runs the alerts of each role. It comes before serveHosts, and before anything that
// asks svc for its status.
func sendAlerts(n *node, svc *service.Service, src *sourceRole, tgt *targetRole) (stop func() error) {
	o := alert.Options{Logger: n.log, Record: n.events.Record, FS: vfs.OS, Dir: n.cfg.DataDir, KeyDir: n.cfg.Identity, HealthRounds: svc.HealthRounds, Status: svc.GetStatus, Transport: &alert.Transport{
		Site: n.cred.SiteName, Sender: n.cfg.Name, Scripts: hook.Dir(n.cfg.Scripts), Dial: n.machine.Dial}}
	var undo cleanup
	var view alert.View
	var watchdogs []*alert.Watchdog
	watch := func(w *alert.Watchdog) {
		view = append(view, w.Catalog())
		watchdogs = append(watchdogs, w)
	}
	if tgt != nil {
		view = append(view, tgt.node.Catalog())
		o.Transport.Keys = tgt.keys
		alert.ServeHosts(tgt.hosts, tgt.node, tgt.keys)
		undo.add(inBackground(func(ctx context.Context) { alert.RunSite(ctx, o, tgt.node) }))
		watch(alert.WatchQuorum(o, tgt.node))
	}
	if src != nil {
		watch(alert.WatchSite(o, func(ctx context.Context, method string, question, answer any) error {
			if n.passive() != nil {
				return nil // it stays away from the site on purpose
			}
			return src.site.Call(ctx, method, question, answer)
		}))
	}
	svc.UseAlerts(view, o.Transport)
	for _, w := range watchdogs { // They ask for the status, which includes the view.
		undo.add(inBackground(w.Run))
	}
	return undo.run
}

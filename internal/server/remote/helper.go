package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/server/protect"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// daemonTimeout bounds each call and each wait for the daemon, which may be restarting.
const daemonTimeout = 5 * time.Minute

// RunHelper carries out the order that the daemon with this configuration file has written.
func RunHelper(ctx context.Context, configPath string) error {
	cfg, err := config.Load(configPath)
	if err != nil {
		return err
	}
	daemon, err := admin.Dial("unix:"+cfg.AdminSocket(), nil)
	if err != nil {
		return err
	}
	defer daemon.Close()
	return carryOut(ctx, &protect.Host{Installer: protect.Local(), Config: cfg, Daemon: daemon, Timeout: daemonTimeout})
}

func carryOut(ctx context.Context, h *protect.Host) error {
	o, err := readOrder(h.Config)
	if err != nil {
		return err
	} else if o == nil || o.Result != nil {
		return fmt.Errorf("%s has no open request: %w", orderPath(h.Config), redoubt.ErrNotFound)
	}
	site := &operator{accepts: o.Accept}
	h.Operator = site
	switch err = h.Config.CheckRemoteServer(o.op()); {
	case err != nil:
	case o.Release:
		_, err = h.Release(ctx, protect.ReleaseOptions{DryRun: o.DryRun, Remote: true})
	case services.BesideNode():
		err = protect.ErrNode
	default:
		var p *protect.Plan
		p, err = h.Protect(ctx, protect.Options{Group: o.Group, Exclude: o.Exclude, Interval: o.Interval, Labels: o.Labels, NoFix: o.NoFix, DryRun: o.DryRun})
		if err == nil {
			site.NeedsAccept = p.NeedsConsent(o.NoFix)
		}
	}
	o.finish(h.Config, &site.result, err)
	return errors.Join(err, o.write(h.Config))
}

// operator is a protect.Operator that collects what it is shown.
type operator struct {
	result
	accepts bool
}

func (o *operator) Say(format string, v ...any)     { o.Notes = append(o.Notes, fmt.Sprintf(format, v...)) }
func (o *operator) Warn(warnings ...string)         { o.Warnings = append(o.Warnings, warnings...) }
func (o *operator) Progress(string, uint64, uint64) {}
func (o *operator) Agrees(context.Context) bool     { return o.accepts }

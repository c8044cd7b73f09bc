package agent

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/source"
)

// Leave implements source.Tenant. The server is gone when its services have stopped. Its kernel and this
// daemon keep running, so the last cut reads only the last changes.
func (a *Agent) Leave(job uint64) (gone bool, err error) {
	limit := a.host.Config.Libvirt.ShutdownTimeout()
	return a.departure.Ask(job, time.Now(), limit,
		a.problem("stop slow services before the failover, or raise libvirt.shutdown_timeout on the server", "its services are still running after %s", limit))
}

// Stay implements source.Tenant.
func (a *Agent) Stay() { a.departure.Cancel() }

// obstacle returns why the server cannot move to the other site, or back from it.
func (a *Agent) obstacle() error {
	if a.group.Role().Mode != source.ModeWriter {
		_, err := a.Open(context.Background(), nil)
		return err
	}
	in, err := a.takeInventory(0)
	if err != nil {
		return err
	}
	return a.checkComplete(in)
}

// followFailover stops the services for a planned failover, and starts them again if it is cancelled.
func (a *Agent) followFailover(ctx context.Context) error {
	job, leaving := a.departure.UnderWay(time.Now())
	switch {
	case a.group.Stopped(): // the site may take over now, even if the server reboots and cannot ask it
		return a.setFenced(true)
	case a.group.MayWrite() != nil:
	case job != 0:
		err := a.obstacle()
		if err == nil && a.stoppedFor != job {
			a.host.Logger.Warn("stopping the server's services for a planned failover", "group", a.id)
			if err = a.computer.StopServices(ctx); err == nil {
				a.stoppedFor = job
			}
		}
		a.departure.Answer(job, true, err)
	case !leaving && a.computer.ServicesStopped():
		a.host.Logger.Warn("starting the server's services again, because the planned failover did not complete", "group", a.id)
		a.stoppedFor = 0
		return errors.Join(a.setFenced(false), a.computer.StartServices(ctx))
	}
	return nil
}

func (a *Agent) setFenced(fenced bool) error {
	return a.changeRecord(func(r *server.Record) { r.Fenced = fenced })
}

package agent

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/source"
)

const (
	// refreshEvery is how often the site is asked although nothing has changed. It may have been restored.
	refreshEvery = 10 * time.Minute
	// After a planned failover the server stays on while its copy is starting, because the site cancels the
	// failover if that fails. placementWait is the time that the site needs to begin the start.
	placementWait = 5 * time.Second
)

// followSite asks the secondary site what this computer is, if that may have changed. The original sends
// its description, and has its disks compared after a reboot. A former one is powered off.
func (a *Agent) followSite(ctx context.Context, in *inventory) error {
	st := a.group.Status()
	replicating := st.Role.Mode == source.ModeWriter && st.Lost == "" && st.Refused == nil
	upToDate := time.Since(a.describedAt) < refreshEvery && reflect.DeepEqual(a.described, in.Description)
	recorded := !in.record.Claim && in.record.Epoch >= st.Role.Epoch
	if replicating && upToDate && recorded {
		return nil
	}
	a.describedAt = time.Time{}
	call, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := server.AskSite(call, a.host.Call, a.id)
	if err != nil {
		return a.siteError(err)
	}
	a.host.announceStart(ctx, a.id) // before a resynchronisation; AnnounceStart retries
	a.NoteNewestPoint(site.NewestPoint)
	switch in.record.RoleOf(in.Hardware.ID, &site) {
	case server.FailedOver, server.Replaced:
		return a.fence(ctx, site)
	case server.Clone:
		return errOtherHardware
	}
	a.fencedAt = time.Time{}
	switch d := site.Description; {
	case len(site.GroupDisks) == 0:
		return nil // replication has yet to create the group
	case site.FailedOver:
		return a.problem("see docs/emergency/secondary-restored.md", "the secondary site was restored to the time of an earlier failover")
	case d != nil && d.Restored && site.Epoch > in.record.Epoch: // the record was restored too, and may name other disks
		a.noteFailback(d.Proven, site.Epoch)
		return a.changeRecord(func(r *server.Record) { r.Disks, r.Epoch = d.Disks, site.Epoch })
	}
	if err = in.Send(call, a.host.Call); err == nil && st.Lost != "" {
		a.resyncFrom.CompareAndSwap(0, uint64(site.Epoch))
		err = a.host.Call(call, server.MethodResync, a.id, new(any))
	}
	if err != nil {
		return a.siteError(err)
	}
	if err := a.changeRecord(func(r *server.Record) { r.Claim, r.Fenced, r.Epoch = false, a.group.Stopped(), site.Epoch }); err != nil {
		return err
	}
	a.described, a.describedAt = in.Description, time.Now()
	return nil
}

// siteError returns nil if the site is merely out of reach, which the group's link reports.
func (a *Agent) siteError(err error) error {
	unanswered := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, redoubt.ErrUnavailable)
	if s := a.group.Status().Sender; unanswered || s == nil || !s.Connected {
		return nil
	}
	return a.problem("all nodes of the secondary site need a version of Redoubt that can protect servers", "the secondary site does not accept the server: %w", err)
}

// fence powers the server off, because it runs somewhere else.
func (a *Agent) fence(ctx context.Context, site server.SiteStatus) error {
	err := a.changeRecord(func(r *server.Record) { r.Fenced, r.Epoch = true, max(r.Epoch, site.Epoch) })
	if a.computer.FenceOverridden() {
		return errors.Join(err, a.problem("power this computer off", "it was started with redoubt.fence=off, although the server runs elsewhere"))
	}
	a.fencedAt = cmp.Or(a.fencedAt, time.Now())
	if mayBeCancelled := site.Starting || time.Since(a.fencedAt) < placementWait; mayBeCancelled && a.computer.ServicesStopped() {
		return err
	}
	a.host.Logger.Warn("powering off, because the server has failed over and runs elsewhere", "group", a.id)
	return errors.Join(err, a.computer.PowerOff(ctx))
}

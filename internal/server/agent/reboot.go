package agent

// The daemon's part in an orderly reboot. The comment of package reboot describes the whole.

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
)

// lastPointTimeout is how long a shutdown waits for the secondary site.
const lastPointTimeout = 8 * time.Second

// SendLastPoint replicates the applications' last writes if the server is shutting down, and announces the
// shutdown. A failure is only logged.
func (h *Host) SendLastPoint() error {
	a := h.agent.Load()
	shuttingDown, flushed := reboot.Prepared(h.Config.RunDir)
	if a == nil || !shuttingDown {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastPointTimeout)
	defer cancel()
	last, err := a.group.SendLastPoint(ctx)
	if err != nil {
		h.Logger.Warn("the server shuts down without a last recovery point", "group", a.id, "err", err)
	} else {
		h.Logger.Info("the secondary site has stored the last recovery point before the shutdown", "group", a.id)
	}
	if !flushed { // The site must not say that nothing was lost.
		last = redoubt.Position{}
	}
	h.announceShutdown(a.id, last)
	return nil
}

// KeepBacklog notes what the secondary site lacks, in case the server reboots. The group has stopped, but is still open.
func (h *Host) KeepBacklog() {
	a := h.agent.Load()
	if a == nil {
		return
	}
	backlog, cut := a.group.Backlog()
	if cut == "" {
		return
	}
	state := reboot.State{Backlog: backlog, Origin: a.OriginOf(cut), SiteEpoch: backlog.Last.Epoch}
	for _, b := range a.Bad.List() { // the site may have outdated content for it
		state.AddChanged(b.Disk, redoubt.Extent{Off: b.Offset, Len: 1})
	}
	if err := state.Write(h.Config.RunDir); err != nil {
		h.Logger.Warn("cannot store what the secondary site lacks, so the disks will be compared after a reboot", "err", err)
	}
}

// Resume implements capture.Resumer.
func (a *Agent) Resume() (capture.Backlog, string) {
	state, err := reboot.ReadState(a.host.Config.RunDir)
	if err != nil || uint64(state.SiteEpoch) != a.resyncFrom.Load() {
		return capture.Backlog{}, ""
	}
	disks, err := a.presentDisks()
	if err != nil {
		return capture.Backlog{}, ""
	}
	for _, d := range disks {
		if b, ok := state.Backlog.Disks[d.Name]; ok {
			b.Unknown = append(b.Unknown, d.Swap...)
			state.Backlog.Disks[d.Name] = b
		}
	}
	return state.Backlog, state.Origin.ID()
}

// noteFailback completes the state that the server's copy has left, with the position that the rescue
// system has found the disks equal to. Without it, they are compared.
func (a *Agent) noteFailback(proven redoubt.Position, epoch redoubt.Epoch) {
	if state, err := reboot.ReadState(a.host.Config.RunDir); err == nil && state.FromCopy && !proven.IsZero() {
		state.Backlog.First, state.Backlog.Last, state.SiteEpoch, state.FromCopy = proven.LSN, proven, epoch, false
		_ = state.Write(a.host.Config.RunDir)
	}
}

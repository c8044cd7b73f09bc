package agent

// The daemon tells the secondary site of a shutdown and of its start, so that a reboot raises no alert.

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// announceTimeout is how long a shutdown waits for the site to record it.
const announceTimeout = 3 * time.Second

// announcer is the state of one daemon's announcements.
type announcer struct {
	once   sync.Once
	id     string
	answer atomic.Pointer[startAnswer] // nil until the site has answered
}

type startAnswer struct {
	downtime *server.Downtime // nil unless the start follows an announced shutdown
	received time.Time
}

func (n *announcer) announcement(group redoubt.GroupID) server.Announcement {
	n.once.Do(func() { n.id = rand.Text() })
	return server.Announcement{Group: group, Daemon: n.id}
}

// AnnounceStart tells the site that the server is running, even if its group cannot be opened. It
// returns when the site has answered, or ctx is done.
func (h *Host) AnnounceStart(ctx context.Context) {
	r, _ := server.ReadRecord(h.Config.DataDir) // the group reports an error
	if r == nil || h.Computer.IsCopy() {
		return
	}
	for !h.announceStart(ctx, r.Group) && uptime.Sleep(ctx, slowPoll) == nil {
	}
}

// announceStart reports whether the site has answered, now or earlier.
func (h *Host) announceStart(ctx context.Context, group redoubt.GroupID) bool {
	if h.announcer.answer.Load() != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	var down *server.Downtime
	err := h.Call(ctx, server.MethodStarted, h.announcer.announcement(group), &down)
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) { // A new site does not know the group.
		return false
	}
	h.announcer.answer.Store(&startAnswer{down, time.Now()})
	return true
}

// announceShutdown takes the last point, which is zero if there is none.
func (h *Host) announceShutdown(group redoubt.GroupID, last redoubt.Position) {
	ctx, cancel := context.WithTimeout(context.Background(), announceTimeout)
	defer cancel()
	a := h.announcer.announcement(group)
	a.LastPoint = last
	if err := a.SendShutdown(ctx, h.Call); err != nil {
		h.Logger.Warn("cannot announce the shutdown, so the secondary site may report this server as lost", "group", group, "err", err)
	}
}

// Downtime returns the site's answer to the start, until the first point after it is stored. Otherwise it returns nil.
func (a *Agent) Downtime() *server.Downtime {
	answer := a.host.announcer.answer.Load()
	if answer == nil || answer.downtime == nil {
		return nil
	}
	if c := a.group.Status().Capture; c == nil || c.NewestStored.After(answer.received) {
		return nil
	}
	d := *answer.downtime
	d.Left -= time.Since(answer.received)
	return &d
}

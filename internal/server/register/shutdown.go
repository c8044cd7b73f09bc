package register

// A server announces its shutdown after its last point, and its daemon announces each start. The catalog
// keeps both, so all nodes agree on them. The record matters until the server has a new point.

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	maxDaemonID = 64 // bytes
	// stopTime is how long a daemon may still make points after it has announced a shutdown.
	stopTime = time.Minute
)

// shutdown is the document of a group's last announced shutdown. Its times are those of the nodes' clocks.
type shutdown struct {
	GroupUUID string           `json:"group_uuid"`
	Epoch     redoubt.Epoch    `json:"epoch"` // of the group at that time
	Time      time.Time        `json:"time"`
	Daemon    string           `json:"daemon"` // that made the last announcement
	LastPoint redoubt.Position `json:"last_point,omitzero"`
	Started   time.Time        `json:"started,omitzero"` // zero while the server is off
	// FirstStart is the first start since a shutdown whose last point was stored. Further reboots keep it
	// until there is a new point, so that they cannot excuse the lack of one for ever.
	FirstStart time.Time `json:"first_start,omitzero"`
}

var shutdowns = document.Versioned[shutdown]("server-shutdown")

// lastShutdown returns nil if there is none. Health reports a document that cannot be read.
func lastShutdown(c *catalog.Catalog, g *catalog.Group) *shutdown {
	if d, _ := shutdowns.Get(c, string(g.ID)); d != nil && d.GroupUUID == g.UUID && g.Writer == catalog.SourceWriter(g.Source) {
		return d
	}
	return nil
}

// over reports whether the server has had a point since it came back. Only a soft reboot can keep the epoch.
func (d *shutdown) over(c *catalog.Catalog, g *catalog.Group) bool {
	newest, _ := c.NewestCut(g.ID)
	return d.endedBy(g.Written(newest.Position), time.Unix(0, newest.Time))
}

// endedBy does not depend on the announcement of the start, which may have been lost.
func (d *shutdown) endedBy(point redoubt.Position, taken time.Time) bool {
	if point.Epoch > d.Epoch {
		return true
	}
	if d.Started.IsZero() {
		return point.LSN > d.LastPoint.LSN && taken.After(d.Time.Add(stopTime))
	}
	return taken.After(d.Started)
}

// stored reports whether the site has the last point. A relay may deliver it after the announcement.
func (d *shutdown) stored(g *catalog.Group) bool {
	last, have := g.Written(d.LastPoint), g.Written(g.Committed)
	return !d.LastPoint.IsZero() && last.Epoch == have.Epoch && last.LSN <= have.LSN
}

// Downtime returns the present downtime of a group's server, or nil. It also returns when the server last
// announced a start after a shutdown, which counts as contact.
func Downtime(c *catalog.Catalog, g *catalog.Group, grace func(*catalog.Group) time.Duration) (_ *server.Downtime, started time.Time) {
	d := lastShutdown(c, g)
	if d == nil {
		return nil, started
	}
	if d.over(c, g) {
		return nil, d.Started
	}
	period := grace(g)
	left := func(since time.Time) time.Duration { return period - time.Since(since).Abs() } // a clock may have been set back
	out := &server.Downtime{Since: d.Time, Running: !d.Started.IsZero(), Left: left(d.Time)}
	if out.Running {
		out.Left = left(d.Started)
	} else {
		out.Complete = d.stored(g)
	}
	out.Excused = out.Complete || !d.FirstStart.IsZero() && left(d.FirstStart) > 0
	return out, d.Started
}

// record changes the document of the group that a is about.
func (s *Site) record(ctx context.Context, host string, a server.Announcement, change func(*catalog.Catalog, *catalog.Group, *shutdown) *shutdown) error {
	if len(a.Daemon) > maxDaemonID {
		return fmt.Errorf("the ID of the daemon is longer than %d bytes: %w", maxDaemonID, redoubt.ErrInvalid)
	}
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		g, _ := c.Group(a.Group)
		if g.Source != host {
			return nil, errNotHost(host)
		}
		if g.Writer != catalog.SourceWriter(host) { // it has failed over
			return nil, nil
		}
		docs, err := shutdowns.Put(c, string(g.ID), change(c, &g, lastShutdown(c, &g)))
		if len(docs) == 0 {
			return nil, err
		}
		return append(docs, shutdowns.Orphans(c)...), nil
	})
}

func (s *Site) shutDown(ctx context.Context, host string, a server.Announcement) (any, error) {
	return nil, s.record(ctx, host, a, func(c *catalog.Catalog, g *catalog.Group, old *shutdown) *shutdown {
		d := &shutdown{GroupUUID: g.UUID, Epoch: g.Epoch, Time: time.Now().UTC(), Daemon: a.Daemon, LastPoint: a.LastPoint}
		if old != nil && !old.over(c, g) {
			d.FirstStart = old.FirstStart
		}
		return d
	})
}

// started returns the downtime that the start belongs to, or nil.
func (s *Site) started(ctx context.Context, host string, a server.Announcement) (*server.Downtime, error) {
	err := s.record(ctx, host, a, func(_ *catalog.Catalog, g *catalog.Group, d *shutdown) *shutdown {
		switch {
		case d == nil, d.Daemon == a.Daemon:
			return d
		case !d.Started.IsZero(): // the last daemon ended without an announcement, as in a crash
			return nil
		}
		if d.Daemon, d.Started = a.Daemon, time.Now().UTC(); d.stored(g) {
			d.FirstStart = d.Started
		}
		return d
	})
	if err != nil {
		return nil, err
	}
	g, _ := s.Cluster.Catalog().Group(a.Group)
	down, _ := Downtime(s.Cluster.Catalog(), &g, s.Grace)
	return down, nil
}

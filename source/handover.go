package source

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
)

const (
	// applyWait bounds the time in which unapplied writes go to the disks while
	// clients are still served, so that little is left when they are not.
	applyWait = 30 * time.Second
	// boundaryWait is what a client gets to come to a request boundary.
	boundaryWait = 10 * time.Second
)

// ApplyAhead prepares HandOver, and is called before Run ends: a backlog takes seconds
// to reach the disks, and the journal would fill if nothing were shipped meanwhile.
func (h *Host) ApplyAhead() {
	var wg sync.WaitGroup
	for _, g := range h.Groups() {
		wg.Go(g.applyAhead)
	}
	wg.Wait()
}

func (g *Group) applyAhead() {
	ctx, cancel := context.WithTimeout(context.Background(), applyWait)
	defer cancel()
	g.disks.StopDeferring()
	_ = g.disks.Drain(ctx) // close does it again, and says what is wrong
}

// HandOver is Close for a planned restart: it returns the NBD connections that
// can go on in the next life, between two requests each. The connections of a
// group that could not be closed cleanly are closed, too: its error is returned
// beside those of the others.
func (h *Host) HandOver() ([]handover.Conn, error) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var out []handover.Conn
	var errs []error
	for _, g := range h.Groups() {
		wg.Go(func() {
			conns, err := g.handOver()
			mu.Lock()
			defer mu.Unlock()
			out, errs = append(out, conns...), append(errs, err)
		})
	}
	wg.Wait()
	return out, errors.Join(errs...)
}

func (g *Group) handOver() ([]handover.Conn, error) {
	stopTracking := g.trackToTheEnd()
	if err := g.bookmarks.close(); err != nil { // said again by the next life, which tries again
		g.log.Error("cannot thaw all frozen file systems and applications", "err", err, "hint", redoubt.Hint(err))
	}
	g.applyAhead()
	began := time.Now()
	conns := g.exports.server.Retire(boundaryWait)
	stopTracking()
	err := errors.Join(g.journal.Err(), g.close())
	if err != nil {
		for i := range conns {
			conns[i].End()
		}
		return nil, err
	}
	for i := range conns {
		conns[i].Group, conns[i].Disk = string(g.cfg.Name), g.exports.behind(conns[i].Export)
	}
	g.log.Info("closed the group for a restart of redoubtd", "handed_over", len(conns), "took", time.Since(began).Round(time.Millisecond))
	return conns, nil
}

// trackToTheEnd keeps room in a writer's journal after its mode has ended: a client whose
// write waits for room comes to no request boundary.
func (g *Group) trackToTheEnd() (stop func()) {
	ctx, wg, stop := newTasks(context.Background())
	if g.authority.Role().Mode == ModeWriter {
		g.kind.keepRoom(ctx, wg)
	}
	return stop
}

// Adopt goes on with connections that HandOver returned in an earlier life. What
// cannot go on is closed, and the log says why.
func (h *Host) Adopt(conns []handover.Conn) {
	for _, c := range conns {
		name := c.Export
		g, err := h.Group(redoubt.GroupID(c.Group))
		if err != nil {
			c.End()
		} else {
			err = g.exports.adopt(c)
		}
		if err != nil {
			h.cfg.Logger.Warn("closed an NBD connection that cannot continue after the restart", "group", c.Group, "export", name, "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// behind says what an export shows: the same name may stand for another disk
// in the next life's configuration, or for the same one in another era, and no client
// may go on with that.
func (x *exports) behind(export string) string {
	known := x.authority.identity()
	if d, ok := known.disk(export); ok {
		return x.diskBehind(export) + " " + x.era(x.authority.Role(), d.ID)
	}
	return ""
}

// diskBehind is what a life says that does not know eras.
func (x *exports) diskBehind(export string) string {
	for _, d := range x.settings().Disks {
		if d.Name == export {
			return x.authority.uuid() + " " + d.Path
		}
	}
	return ""
}

func (x *exports) adopt(c handover.Conn) error {
	fail := func(hint string) error {
		c.End()
		return &redoubt.Error{Op: "take over NBD connection to", Object: c.Export, Err: redoubt.ErrDenied, Hint: hint}
	}
	x.authority.step.Lock() // the era stays until the server knows the connection
	defer x.authority.step.Unlock()
	r := x.authority.Role()
	older := c.Disk == x.diskBehind(c.Export) && r.Mode == ModeWriter && r.Swaps == 0
	if c.Disk != x.behind(c.Export) && !older {
		return fail("the export is now a different disk, or its content has changed since the client connected; the client must connect again")
	}
	tcp, err := c.TCP()
	overTCP := c.FD >= 0 && (err != nil || tcp)
	plainTCPAllowed := x.settings().Listen != "" && len(x.settings().Clients) == 0
	if overTCP && !plainTCPAllowed {
		return fail("the group no longer accepts TCP clients without TLS")
	}
	return x.server.Adopt(c)
}

package service

// This file tells the secondary site which bookmarks a host has. target/history/hostbookmarks.go
// describes the protocol.

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	methodReportBookmarks = "bookmarks.report"
	// bookmarkPatience is how long a node waits for a host's list, and a new bookmark for its report.
	bookmarkPatience = time.Second
	// A report is repeated after reportRetry if no node answered, and after refusedReportRetry if one refused it.
	reportRetry, refusedReportRetry = 2 * time.Second, time.Minute
)

// The reasons why a node does not know a host's bookmarks.
var (
	errSilentHost = errors.New("does not answer")
	errOlderHost  = errors.New("has unreplicated writes, and cannot list their bookmarks until it is upgraded")
)

// hostBookmarks exchanges the lists of bookmarks between a host and its site.
type hostBookmarks struct {
	*roles
	reportNow chan chan struct{} // each request is closed when the reports have been tried
}

func newHostBookmarks(r *roles) *hostBookmarks {
	s := &hostBookmarks{roles: r, reportNow: make(chan chan struct{})}
	if r.target != nil && r.target.Store != nil {
		r.target.Store.History().SetAskHost(s.ask)
	}
	return s
}

// ReportBookmarks keeps the site informed of this host's bookmarks until ctx is done.
func (s *hostBookmarks) ReportBookmarks(ctx context.Context, site rpc.CallFunc) {
	reported := map[*source.Group]uint64{} // BookmarkChanges at the time of the last report
	for done := make(chan struct{}); ; {
		wait := reportRetry
		before := reported
		reported = map[*source.Group]uint64{}
		for _, g := range s.source.Groups() {
			changes := g.BookmarkChanges()
			if last, ok := before[g]; ok && last == changes {
				reported[g] = changes
			} else if err := reportBookmarks(ctx, site, g); err == nil {
				reported[g] = changes
			} else if !unanswered(err) {
				wait = refusedReportRetry // The node runs an older version, or the group has moved.
			}
		}
		close(done)
		select {
		case done = <-s.reportNow:
		case <-time.After(uptime.UntilTick(wait)):
			done = make(chan struct{})
		case <-ctx.Done():
			return
		}
	}
}

func reportBookmarks(ctx context.Context, site rpc.CallFunc, g *source.Group) error {
	list, err := g.RecentBookmarks()
	if err != nil || len(list) == 0 {
		return err
	}
	st := g.Status()
	return site(ctx, methodReportBookmarks, history.BookmarkReport{Group: st.ID, UUID: st.UUID, Bookmarks: list}, &struct{}{})
}

// unanswered reports whether a call failed because its peer could not be reached in time.
func unanswered(err error) bool {
	return errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

// awaitReport waits briefly until the site knows of a new bookmark, in case the host fails next.
func (s *hostBookmarks) awaitReport(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bookmarkPatience)
	defer cancel()
	done := make(chan struct{})
	select {
	case s.reportNow <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// reportSoon is for a caller that cannot wait. A report that is under way is followed by another anyway.
func (s *hostBookmarks) reportSoon() {
	select {
	case s.reportNow <- make(chan struct{}):
	default:
	}
}

// receiveBookmarks serves methodReportBookmarks.
func (s *hostBookmarks) receiveBookmarks(ctx context.Context, peer pki.Identity, r history.BookmarkReport) (struct{}, error) {
	return struct{}{}, s.target.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return r.Documents(c, peer.Name) })
}

// list answers ListBookmarks at a group's host.
func (s *hostBookmarks) list(id redoubt.GroupID) (*adminv1.ListBookmarksResponse, error) {
	g := protectedHere(s.source, id)
	if g == nil {
		return nil, noGroup(id)
	}
	list, err := g.RecentBookmarks()
	out := &adminv1.ListBookmarksResponse{}
	for _, b := range list {
		out.Bookmarks = append(out.Bookmarks, &adminv1.Bookmark{Name: b.Name, Epoch: uint64(b.Position.Epoch), Lsn: uint64(b.Position.LSN), Set: b.Set})
	}
	return out, err
}

// ask implements history.AskHost.
func (s *hostBookmarks) ask(ctx context.Context, g *catalog.Group) (list timeline.HostBookmarks, _ error) {
	if s.peers.silent.has(g.Source) {
		return nil, errSilentHost
	}
	// The question is this node's own. The caller may be the host itself, so it cannot be forwarded.
	host, asked := redoubt.NodeID(g.Source), time.Now()
	answer, err := callDaemon(ctx, s.peers, host, bookmarkPatience, client.ListBookmarks, &adminv1.ListBookmarksRequest{Group: string(g.ID), AtHost: true})
	switch {
	case err == nil:
		for _, b := range answer.Bookmarks {
			at := redoubt.Position{Epoch: redoubt.Epoch(b.Epoch), LSN: redoubt.LSN(b.Lsn)}
			list = append(list, timeline.HostBookmark{Name: b.Name, Position: at, Set: b.Set})
		}
		return list, nil
	case errors.Is(err, redoubt.ErrState): // Version 0.6.0 leaves this call to nodes.
		return nil, s.checkCaughtUp(ctx, g)
	case time.Since(asked) > bookmarkPatience/2:
		s.peers.silent.note(g.Source)
	}
	return nil, errSilentHost
}

// checkCaughtUp returns nil if a host that keeps no list has no record that the site lacks.
func (s *hostBookmarks) checkCaughtUp(ctx context.Context, g *catalog.Group) error {
	st, err := callDaemon(ctx, s.peers, redoubt.NodeID(g.Source), bookmarkPatience, client.GetStatus, &adminv1.GetStatusRequest{Group: string(g.ID)})
	if err != nil || len(st.Groups) == 0 || st.Groups[0].Head == nil {
		return errSilentHost
	}
	if now, _ := s.target.Node.Catalog().Group(g.ID); admin.ToPosition(st.Groups[0].Head).LSN > now.Committed.LSN {
		return errOlderHost
	}
	return nil
}

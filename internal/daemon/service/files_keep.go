package service

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/source"
)

const (
	// liveFilesWait is how long a restore waits for the recovery point of the files that it replaces.
	liveFilesWait = time.Minute
	// liveFilesName is the form of the name of that point's bookmark, in UTC.
	liveFilesName = "before-restore-20060102T150405Z"
)

// KeepLiveFiles makes the present state of a group a recovery point, or else checks that the caller
// accepts the loss of the files that it is about to replace.
func (s *bookmarks) KeepLiveFiles(ctx context.Context, r *adminv1.KeepLiveFilesRequest) (*adminv1.KeepLiveFilesResponse, error) {
	g, err := s.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, liveFilesWait)
	defer cancel()
	out := &adminv1.KeepLiveFilesResponse{}
	name := time.Now().UTC().Format(liveFilesName)
	if b, err := g.Bookmark(waiting, name, source.BookmarkCrash); err != nil {
		out.WhyNot = "no bookmark can be added: " + errorText(err)
	} else {
		out.Bookmark, out.Position = name, admin.FromPosition(b.Position)
		out.WhyNot = awaitStored(waiting, g, b.Position)
	}
	return out, admin.RequireAccepted(ctx, "restore files of", r.GetGroup(), unsavedFiles(r, out.WhyNot))
}

// awaitStored waits until the secondary site has the position p. Otherwise it returns why it has not.
func awaitStored(ctx context.Context, g *source.Group, p redoubt.Position) (whyNot string) {
	for range uptime.NowAndEvery(ctx, 20*time.Millisecond) {
		st := g.Status()
		switch why := whyNoPoint(&st); {
		case st.Head.Epoch != p.Epoch:
			return "the group has begun a new epoch"
		case why != "":
			return why
		case st.Acked >= p.LSN && !st.GapOn:
			return ""
		}
	}
	return "the secondary site has not stored it within a minute"
}

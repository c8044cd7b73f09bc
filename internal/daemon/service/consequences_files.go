package service

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/source"
)

func init() { addRule("KeepLiveFiles", (*Service).liveFilesLost) }

// liveFilesLost finds out whether the files that a restore replaces can first become a recovery point.
func (s *Service) liveFilesLost(_ context.Context, r *adminv1.KeepLiveFilesRequest) ([]*adminv1.Consequence, error) {
	g := protectedHere(s.bookmarks.source, redoubt.GroupID(r.GetGroup()))
	if g == nil {
		return nil, nil
	}
	st := g.Status()
	return unsavedFiles(r, whyNoPoint(&st)), nil
}

// unsavedFiles returns the loss of a request's files, or nothing if why is empty.
func unsavedFiles(r *adminv1.KeepLiveFilesRequest, why string) []*adminv1.Consequence {
	if why == "" || r.GetCount() == 0 {
		return nil
	}
	c := loss(admin.KindWrites, fmt.Sprintf("files %s %q %d", r.Group, r.Path, r.Count),
		fmt.Sprintf("the restore replaces or removes files in %q (%d in all), and their present state cannot become a recovery point, because %s", r.Path, r.Count, why),
		"copy these files elsewhere first, or restore beside them by leaving out --force and --delete")
	c.Group, c.Count = r.Group, r.Count
	return []*adminv1.Consequence{c}
}

// whyNoPoint says why a bookmark would not reach the secondary site within liveFilesWait, or returns "".
func whyNoPoint(st *source.Status) string {
	served := st.Capture == nil // Otherwise the lag includes the interval between snapshots.
	switch {
	case st.Hold.State == states.Unprotected:
		return "the group is unprotected"
	case st.Hold.State != "":
		return "replication is paused"
	case st.Lost != "":
		return "the group needs a resynchronisation"
	case st.Sender == nil || !st.Sender.Connected:
		return "the host is not connected to the secondary site"
	case served && !st.CopyComplete:
		return "the disks are still being copied"
	case served && (st.GapOn || st.Sender.LagTime > liveFilesWait):
		return "replication is far behind"
	}
	return ""
}

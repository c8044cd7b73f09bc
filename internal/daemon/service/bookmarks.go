package service

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/source/freeze"
	"github.com/redoubt-dr/redoubt/timeline"
)

// bookmarks names positions: of one group at its source, or one instant of several groups
// (bookmarkset.go).
type bookmarks struct {
	*roles
	host *hostBookmarks
}

// ListBookmarks lists the named points of a group.
func (s *bookmarks) ListBookmarks(ctx context.Context, r *adminv1.ListBookmarksRequest) (*adminv1.ListBookmarksResponse, error) {
	if r.GetAtHost() {
		return s.host.list(redoubt.GroupID(r.GetGroup()))
	}
	limit := int(min(cmp.Or(r.GetLimit(), defaultPoints), maxPoints))
	ctx, read := cluster.ReadOnly(ctx)
	bs, err := s.target.Store.History().Bookmarks(ctx, redoubt.GroupID(r.GetGroup()), limit+1)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListBookmarksResponse{Truncated: len(bs) > limit, NoLeader: read.NoLeader()}
	for i := range bs[:min(limit, len(bs))] {
		out.Bookmarks = append(out.Bookmarks, bookmark(&bs[i]))
	}
	return out, nil
}

// AddBookmark names the present position of a group whose writer is here.
func (s *bookmarks) AddBookmark(ctx context.Context, r *adminv1.AddBookmarkRequest) (*adminv1.AddBookmarkResponse, error) {
	g, err := s.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	kind, ok := map[adminv1.BookmarkKind]source.BookmarkKind{adminv1.BookmarkKind_BOOKMARK_KIND_CRASH: source.BookmarkCrash,
		adminv1.BookmarkKind_BOOKMARK_KIND_APP: source.BookmarkApp, adminv1.BookmarkKind_BOOKMARK_KIND_APP_OR_CRASH: source.BookmarkAppOrCrash}[r.GetKind()]
	if !ok {
		return nil, &redoubt.Error{Op: "add bookmark", Object: r.GetName(), Err: redoubt.ErrInvalid, Hint: "the host's redoubtd does not support this kind of bookmark"}
	}
	if _, reserved := timeline.ParseOverlayMark(r.GetName()); reserved || timeline.IsThawRecord(r.GetName()) {
		return nil, &redoubt.Error{Op: "add bookmark", Object: r.GetName(), Err: redoubt.ErrInvalid, Hint: "this name has the format that Redoubt reserves for its own bookmarks, which record external snapshots of VMs and thaws; choose another name"}
	}
	b, err := g.Bookmark(ctx, r.GetName(), kind)
	if err != nil {
		return nil, err
	}
	s.host.awaitReport(ctx)
	out := &adminv1.AddBookmarkResponse{Position: admin.FromPosition(b.Position), Time: stamp(b.Time), AppConsistent: b.App,
		WhyNot: words(b.Why), Steps: hookSteps(b.Hooks.Steps), NotThawed: words(b.Hooks.Err)}
	if len(b.Hooks.Steps) > 0 {
		out.Frozen = durationpb.New(b.Hooks.Frozen)
	}
	return out, nil
}

// maxStepOutput bounds what an answer holds of one script's output, in bytes.
const maxStepOutput = 4 << 10

func hookSteps(steps []freeze.Step) (out []*adminv1.HookStep) {
	for _, s := range steps {
		tail := s.Tail[max(0, len(s.Tail)-maxStepOutput):]
		out = append(out, &adminv1.HookStep{What: s.What, Took: durationpb.New(s.Took), Error: words(s.Err), Output: strings.ToValidUTF8(string(tail), "?")})
	}
	return out
}

// words returns an error as text, with its hint.
func words(err error) string {
	if h := redoubt.Hint(err); h != "" {
		return err.Error() + " (" + h + ")"
	}
	return errorText(err)
}

// Barrier is one step of a bookmark of several groups, at the writer of one.
func (s *bookmarks) Barrier(ctx context.Context, r *adminv1.BarrierRequest) (*adminv1.BarrierResponse, error) {
	g, err := s.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	set, err := redoubt.ParseSetID(r.GetSet())
	if err != nil {
		return nil, err
	}
	m := redoubt.Bookmark{Name: r.GetName(), Set: set}
	switch r.GetStep() {
	case adminv1.BarrierStep_BARRIER_STEP_FREEZE:
		hooks, err := g.BarrierFreeze(ctx, m)
		return barrierAnswer(source.Released{Hooks: hooks}), err
	case adminv1.BarrierStep_BARRIER_STEP_HOLD:
		p, err := g.BarrierHold(ctx, m, r.GetHold().AsDuration())
		return barrierAnswer(source.Released{Position: p}), err
	case adminv1.BarrierStep_BARRIER_STEP_RELEASE:
		done, err := g.BarrierRelease(ctx, set)
		s.host.reportSoon()
		return barrierAnswer(done), err
	case adminv1.BarrierStep_BARRIER_STEP_ABORT:
		return barrierAnswer(source.Released{Hooks: g.BarrierAbort(set)}), nil
	}
	return nil, &redoubt.Error{Op: "take part in the multi-group bookmark", Object: r.GetName(), Err: redoubt.ErrInvalid, Hint: "the host's redoubtd does not support this step of the bookmark protocol"}
}

func barrierAnswer(r source.Released) *adminv1.BarrierResponse {
	out := &adminv1.BarrierResponse{Epoch: uint64(r.Position.Epoch), Lsn: uint64(r.Position.LSN), Steps: hookSteps(r.Hooks.Steps), NotThawed: words(r.Hooks.Err)}
	if r.Held > 0 {
		out.Held = durationpb.New(r.Held)
	}
	if len(r.Hooks.Steps) > 0 {
		out.Frozen = durationpb.New(r.Hooks.Frozen)
	}
	return out
}

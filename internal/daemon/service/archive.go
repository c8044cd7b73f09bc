package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// archives answers the requests about the site's archive.
type archives struct{ target *Target }

// SetArchive tests a bucket, and makes it the site's archive.
func (s archives) SetArchive(ctx context.Context, r *adminv1.SetArchiveRequest) (*adminv1.SetArchiveResponse, error) {
	out, err := s.target.Archiver.Set(ctx, r)
	if err == nil && s.target.Keys.Status().Verified.IsZero() {
		out.Warnings = append(out.Warnings, "only the recovery key opens the archive after the site is lost, and your copy has never been checked; run: redoubt key verify --key FILE")
	}
	return out, err
}

// RemoveArchive stops archiving.
func (s archives) RemoveArchive(ctx context.Context, _ *adminv1.RemoveArchiveRequest) (*adminv1.RemoveArchiveResponse, error) {
	url, err := s.target.Archiver.Remove(ctx)
	return &adminv1.RemoveArchiveResponse{Url: url}, err
}

// GetArchive describes the archive and the groups in it.
func (s archives) GetArchive(ctx context.Context, r *adminv1.GetArchiveRequest) (*adminv1.GetArchiveResponse, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.target.Archiver.Status(redoubt.GroupID(r.GetGroup()))
}

// ArchivePoint queues a recovery point for archiving.
func (s archives) ArchivePoint(ctx context.Context, r *adminv1.ArchivePointRequest) (*adminv1.ArchivePointResponse, error) {
	id, requested := redoubt.GroupID(r.GetGroup()), timestamppb.Now()
	found, err := s.target.find(ctx, id, r.GetPoint())
	if err != nil {
		return nil, err
	}
	keep, err := s.target.Archiver.Request(ctx, id, found.Position, found.Time, r.GetKeep().AsDuration(), caller(ctx), r.GetFull())
	if err != nil {
		return nil, err
	}
	return &adminv1.ArchivePointResponse{Point: found.Position.String(), Keep: durationpb.New(keep), Requested: requested, Full: r.GetFull(), Warnings: s.target.foundWarnings(ctx, id, found)}, nil
}

// archiveHealth returns the reasons that concern the whole archive. t may be nil.
func (t *Target) archiveHealth() *adminv1.Health {
	if t == nil {
		return nil
	}
	return admin.ArchiveHealth(t.Archiver.Archive())
}

// addArchived adds a group's archived points to its timeline.
func (t *Target) addArchived(out *adminv1.GetTimelineResponse, id redoubt.GroupID, b history.Buckets) {
	for _, p := range t.Archiver.Points(id) {
		out.EarliestArchived = p.Time
		if at := admin.ToNanos(p.Time); at >= b.From && at < b.To {
			e := &adminv1.TimelineEvent{Kind: "archived", Name: p.Id, Point: p.Point, Time: p.Time, Until: p.LockedUntil}
			if p.Damaged {
				e.Kind = "archived-damaged"
			}
			out.Events = append(out.Events, e)
		}
	}
	slices.SortStableFunc(out.Events, func(a, b *adminv1.TimelineEvent) int {
		return cmp.Compare(admin.ToNanos(a.Time), admin.ToNanos(b.Time))
	})
}

// archivedNear returns at most limit of a group's archived points, newest first: those nearest to
// around if that is set, otherwise the newest.
func (t *Target) archivedNear(id redoubt.GroupID, around *timestamppb.Timestamp, limit int) []*adminv1.ArchivedPoint {
	all, from := t.Archiver.Points(id), 0
	for around != nil && from+limit < len(all) && all[from+limit/2].Time.AsTime().After(around.AsTime()) {
		from++
	}
	return all[from:min(from+limit, len(all))]
}

// archiveSetting describes the archive's settings for the event log.
func (t *Target) archiveSetting() string {
	a := t.Archiver.Archive()
	if a == nil {
		return ""
	}
	return fmt.Sprintf("url=%s max_keep=%s verify_every=%s rate=%d", a.Url, timeline.FormatSpan(a.MaxKeep.AsDuration()), timeline.FormatSpan(a.VerifyEvery.AsDuration()), a.Rate)
}

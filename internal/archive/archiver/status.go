package archiver

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/policy"
)

// The methods in this file read this node's catalog and never wait. They leave out what is in a
// document that cannot be decoded, because the site's health reports that.

// Status describes the archive and all groups in it, or one group with its points.
func (a *Archiver) Status(only redoubt.GroupID) (*adminv1.GetArchiveResponse, error) {
	if _, err := a.readSettings(); err != nil {
		return nil, err
	}
	if _, ok := a.o.Cluster.Catalog().Group(only); only != "" && !ok {
		return nil, noGroup(only)
	}
	out, status := &adminv1.GetArchiveResponse{Archive: a.Archive(), Points: a.Points(only)}, a.Groups()
	for _, g := range a.o.Cluster.Catalog().Groups() {
		if only != "" && g.ID != only {
			continue
		}
		if s := status(&g); s != nil {
			out.Groups = append(out.Groups, s)
		}
	}
	return out, nil
}

// Archive describes the site's archive, or returns nil if there is none.
func (a *Archiver) Archive() *adminv1.Archive {
	if s, _ := a.readSettings(); s.Value.active() {
		return a.describeArchive(&s.Value)
	}
	return nil
}

func (a *Archiver) describeArchive(s *settings) *adminv1.Archive {
	u, _ := a.readUpkeep(s)
	out := &adminv1.Archive{Url: s.URL, Region: s.Region, MaxKeep: durationpb.New(s.MaxKeep), VerifyEvery: durationpb.New(s.VerifyEvery), Rate: uint64(s.Rate),
		Folder: archive.IsFolder(s.URL), Addressing: s.Addressing, StorageClass: s.StorageClass,
		RecoveryKey: u.Recovery, Collected: stamp(u.Collected), StoredBytes: u.Stored, Points: uint64(u.Points)}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.folderErr != nil:
		out.Error, out.Hint = fmt.Sprintf("on node %s: %s", a.o.Cluster.ID(), describe(a.folderErr)), redoubt.Hint(a.folderErr)
	case u.Failure.Count >= maxFailures:
		out.Error, out.Hint = u.Failure.Text, u.Failure.Hint
	case u.Missing > 0 && a.o.Now().Sub(u.FoundMissing) < missingWarning:
		out.Error, out.Hint = fmt.Sprintf("objects that archived points need are missing (%d)", u.Missing), lifecycleHint
	}
	return out
}

// Points lists a group's archived points, newest first.
func (a *Archiver) Points(id redoubt.GroupID) (out []*adminv1.ArchivedPoint) {
	s, _ := a.readSettings()
	g, ok := a.o.Cluster.Catalog().Group(id)
	if !ok || !s.Value.active() {
		return nil
	}
	r, _ := a.readRecord(&s.Value, g.UUID)
	suspicions := a.suspicions(&g)
	for _, p := range slices.Backward(r.kept(a.o.Now())) {
		m := p.message()
		m.Suspect, m.Unlocked = suspect(&g, suspicions, p.Position), archive.IsFolder(s.Value.URL)
		out = append(out, m)
	}
	return out
}

// HasSoundPoint reports whether the archive has a point of a group that is not known to be damaged.
func (a *Archiver) HasSoundPoint(g *catalog.Group) bool {
	s, _ := a.readSettings()
	if !s.Value.active() {
		return false
	}
	r, _ := a.readRecord(&s.Value, g.UUID)
	return slices.ContainsFunc(r.kept(a.o.Now()), point.sound)
}

func (p point) message() *adminv1.ArchivedPoint {
	return &adminv1.ArchivedPoint{Id: p.ID, Point: p.Position.String(), Time: stamp(p.Time), Archived: stamp(p.Archived), LockedUntil: stamp(p.Until), UploadedBytes: p.Uploaded, Damaged: !p.sound()}
}

// Groups returns a function that gives a group's status, or nil if the archive does not concern it.
func (a *Archiver) Groups() func(*catalog.Group) *adminv1.GroupArchive {
	s, unreadable := a.readSettings()
	schedules, err := a.o.Schedules()
	now := a.o.Now()
	return func(g *catalog.Group) *adminv1.GroupArchive {
		if unreadable != nil || err != nil {
			return nil
		}
		var wanted policy.Archive
		if g.State != catalog.StateUnprotected {
			wanted = schedules(g)
		}
		if !s.Value.active() {
			if wanted.Every == 0 {
				return nil
			}
			return &adminv1.GroupArchive{Group: string(g.ID), Schedule: wanted.String(), NotSetUp: true}
		}
		r, _ := a.readRecord(&s.Value, g.UUID)
		if wanted.Every == 0 && len(r.Points)+len(r.Requests)+r.Failure.Count == 0 {
			return nil
		}
		return r.status(g, wanted, &s.Value, now)
	}
}

func (r *record) status(g *catalog.Group, wanted policy.Archive, s *settings, now time.Time) *adminv1.GroupArchive {
	out := &adminv1.GroupArchive{Group: string(g.ID), Current: stamp(r.Current), Verified: stamp(r.Verification.Time), Damage: r.Verification.Damage,
		Failures: uint32(r.Failure.Count), Error: r.Failure.Text, Hint: r.Failure.Hint}
	if schedule := effective(wanted, g, s); schedule.Every != 0 {
		out.Late = !r.Scheduled.IsZero() && now.Sub(latest(r.Current, r.Scheduled)) > 2*schedule.Every
		out.Failing = r.Failure.Count >= maxFailures && r.due(g, schedule, now)
	}
	if f := r.MarkFailure; f.Count >= maxFailures && !out.Failing {
		out.Failing, out.Error, out.Hint = true, "cannot mark suspect or damaged points: "+f.Text, f.Hint
	}
	if now.Sub(r.Abandoned.Time) < missingWarning {
		out.Abandoned, out.AbandonedError = r.Abandoned.Position.String(), r.Abandoned.Text
	}
	if wanted.Every != 0 {
		out.Schedule, out.KeepLimited = wanted.String(), wanted.LongestKeep() > s.MaxKeep
	}
	if f := r.Verification.Failure; f.Count >= maxFailures && s.VerifyEvery != 0 {
		out.VerifyError = f.Text
	}
	missing := r.missing(now)
	if missing > 0 && (r.newest().Missing || now.Sub(r.FoundMissing) < missingWarning) {
		out.Damage = cmp.Or(out.Damage, missingText(missing))
	}
	if len(r.Points) > 0 {
		out.Newest, out.Points = r.newest().message(), uint32(len(r.kept(now))-missing)
	}
	for _, q := range r.Requests {
		out.Queued = append(out.Queued, q.Position.String())
	}
	if p := r.Progress; p != nil && p.Node == g.Owner && now.Sub(p.Time) < 3*progressInterval {
		out.Upload = &adminv1.ArchiveUpload{Point: p.Position.String(), Node: string(p.Node), ReadBytes: p.Read, UploadedBytes: p.Uploaded}
	}
	return out
}

func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

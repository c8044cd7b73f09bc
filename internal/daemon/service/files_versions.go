package service

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	defaultVersionSamples = 32
	maxVersionSamples     = 1000
	// pointsPerSample bounds the points that a search examines, including those that narrow changes down.
	pointsPerSample = 8
	// previousPoints bounds the search for the previous version, which only adds a hint to a restore.
	previousPoints = 64
	// writingCheckTime bounds the check whether a listed file was being written.
	writingCheckTime = 5 * time.Second
)

// ListFileVersions finds the versions of a file, or the files that were deleted from a directory.
func (s *files) ListFileVersions(ctx context.Context, r *adminv1.ListFileVersionsRequest, out *connect.ServerStream[adminv1.ListFileVersionsResponse]) error {
	if s.atHost() {
		return streamFromSite(ctx, s, client.ListFileVersions, r, out)
	}
	release, err := s.takeSlot(ctx, r.GetGroup())
	if err != nil {
		return err
	}
	defer release()
	ctx, read := cluster.ReadOnly(ctx)
	h := s.newFileHistory(ctx, redoubt.GroupID(r.GetGroup()), path.Clean("/" + string(r.GetPath()))[1:])
	h.progress = func(text string) error { return out.Send(&adminv1.ListFileVersionsResponse{Progress: text}) }
	defer h.releaseAppliance()
	name := "/" + h.path
	result, err := h.versions(r)
	if err = cmp.Or(h.err, err); err != nil {
		return &redoubt.Error{Op: fmt.Sprintf("find the versions of %q in", name), Object: r.GetGroup(), Err: err}
	}
	result.NoLeader = read.NoLeader()
	return out.Send(result)
}

func (h *fileHistory) versions(r *adminv1.ListFileVersionsRequest) (*adminv1.ListFileVersionsResponse, error) {
	count := int(cmp.Or(r.GetSamples(), defaultVersionSamples))
	if count < 2 || count > maxVersionSamples {
		return nil, fmt.Errorf("the number of samples must be between 2 and %d: %w", maxVersionSamples, redoubt.ErrInvalid)
	}
	first, last, err := h.span(r.GetSince(), r.GetUntil())
	if err != nil {
		return nil, err
	}
	search := &guestfs.Search{History: h, First: first, Last: last, Samples: count, Limit: count * pointsPerSample}
	find, seen := search.All, &sightings{byName: map[string]sighting{}}
	switch {
	case r.GetPrevious():
		clean := last
		if s := h.target.suspicionOf(h.group, h.position(last)); s != nil { // Never offer what may be encrypted.
			clean = int(h.points.UpTo(s.Clean.LSN))
		}
		find, search.Limit = func() ([]guestfs.Version, error) { return search.Previous(clean) }, previousPoints
	case r.GetNewest():
		find, search.Limit = search.Newest, 2*max(count, defaultVersionSamples)*pointsPerSample
	case r.GetDeleted():
		search.Listed, search.Limit = seen.note, 2*search.Limit
	}
	versions, err := find()
	if err != nil {
		return nil, err
	}
	if len(versions) == 1 && versions[0].State == nil {
		return nil, &redoubt.Error{Op: "look up the path", Err: fmt.Errorf("it is in none of the %d recovery points that were examined, out of %d: %w", len(h.examined), last-first+1, redoubt.ErrNotFound),
			Hint: h.hint}
	}
	out := &adminv1.ListFileVersionsResponse{Points: uint32(min(last-first+1, math.MaxUint32)), Exact: !search.Sampled, ByContent: true}
	if r.GetNewest() {
		h.warnings = nil // The restore that follows gets those about the file system.
	}
	if search.Listed == nil {
		if newest := versions[len(versions)-1]; h.hasWriteAheadLog(newest) {
			h.warn("SQLite keeps the latest changes of this database in its -wal file, so its versions do not show every change; to find the point before a mistake, use `redoubt check bisect --sqlite`")
			if r.GetPrevious() { // The previous version of the main file may be much older than the mistake.
				versions = []guestfs.Version{newest}
			}
		}
		for _, v := range versions {
			out.Versions = append(out.Versions, h.describe(v))
		}
		h.explain(versions, r.GetNewest() || r.GetPrevious())
		if r.GetNewest() && search.Sampled {
			h.warn("the search reached its limit, so there may be a newer version; run `redoubt files versions` with --since to look for it")
		}
	} else if newest := versions[len(versions)-1]; newest.State != nil && newest.Problem != "" {
		return nil, redoubt.NewRemoteError(newest.Problem, redoubt.ErrInvalid)
	} else if out.Deleted, err = h.deleted(search, seen); err != nil {
		return nil, err
	}
	out.Examined, out.Warnings = uint32(len(h.examined)), h.warnings
	return out, nil
}

// hasWriteAheadLog reports whether a version looks like an SQLite database with a -wal file.
func (h *fileHistory) hasWriteAheadLog(v guestfs.Version) bool {
	const smallestPage = 512
	if v.State == nil || v.Type() != guestfs.Regular || v.Size == 0 || v.Size%smallestPage != 0 {
		return false
	}
	defer func(database string) { h.path = database }(h.path)
	h.path += "-wal"
	return h.Open(v.Point, func(n guestfs.Node) error { return n.Info().Expect(guestfs.Regular) }) == nil
}

func (h *fileHistory) describe(v guestfs.Version) *adminv1.FileVersion {
	m := &adminv1.FileVersion{FirstPoint: h.position(v.First).String(), FirstTime: stamp(h.Time(v.First)), Point: h.position(v.Point).String(), Time: stamp(h.Time(v.Point))}
	if v.State != nil {
		m.Entry, m.Unsettled = fileEntry(v.Info), v.Unsettled
	}
	return m
}

// explain adds warnings about the versions that were found. For a restore, it leaves out those that
// concern only the list.
func (h *fileHistory) explain(versions []guestfs.Version, forRestore bool) {
	newestLink := true
	for i, v := range slices.Backward(versions) {
		if v.Deletion != nil {
			h.explainDeletion(v.Deletion, versions[i+1].State != nil)
		}
		if v.State == nil || v.Problem != "" || forRestore {
			continue
		}
		if v.Type() == guestfs.Symlink && newestLink {
			newestLink = false
			h.warn(fmt.Sprintf("the path is a symbolic link to %q, and these are the versions of the link; for the content, list the versions of its target", v.Target))
		}
		if v.Partial && v.Type() == guestfs.Regular {
			h.warn(fmt.Sprintf("the file is larger than %s, so its versions are told apart by their size, times and first bytes, and not by all of their content", admin.FormatSize(guestfs.MaxComparedSize)))
		}
		if next := v.Last + 1; v.First == v.Last && next <= h.newest && h.position(next).LSN != h.position(v.Last).LSN+1 {
			h.warn("not every write in this range is a recovery point, so versions may be missing, and one that only a single point has may be half written")
		}
	}
}

func (h *fileHistory) explainDeletion(d *guestfs.Deletion, leftEmpty bool) {
	if leftEmpty {
		h.warn(fmt.Sprintf("the directory was emptied at %s; to get the %d entries that it had before, use --at %s", h.Time(d.Last+1).UTC().Format(time.RFC3339), d.Entries, h.position(d.Point)))
	} else if d.Point != d.Last {
		h.warn(fmt.Sprintf("the directory was emptied before it was deleted; recovery point %s is from before the deletions began, and has %d entries; for changes made after that, see its last state, %s",
			h.position(d.Point), d.Entries, h.position(d.Last)))
	}
	if d.FullerEntries > 0 {
		h.warn(fmt.Sprintf("the directory had %d entries shortly before, but without some later changes; to get those, use --at %s", d.FullerEntries, h.position(d.Fuller)))
	}
	if d.Incomplete {
		h.warn(fmt.Sprintf("the search for the start of the deletion reached its limit, so files may be missing at %s; if so, choose an earlier time", h.position(d.Point)))
	}
}

// contentWarnings says why a file of the point may not have the content that its program wrote.
func (p *openPoint) contentWarnings(i guestfs.Info) []string {
	if i.Problem != "" || i.Type() != guestfs.Regular {
		return nil
	}
	if i.Size == 0 && p.time.Sub(i.Changed).Abs() < guestfs.WritebackTime {
		return []string{"the file is empty, and changed shortly before this recovery point, so its content may not have been synced yet; `redoubt files versions` lists its other versions"}
	}
	// With libguestfs, a look at other points would start another appliance.
	if p.archived != nil || p.branch != "" || p.appliance != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(p.ctx, writingCheckTime)
	defer cancel()
	h := p.newFileHistory(ctx, p.group, p.path)
	defer h.releaseAppliance()
	_, point, err := h.span("", p.view.Position().String())
	if err != nil {
		return nil // The file can be read without this check.
	}
	if busy, _ := (&guestfs.Search{History: h, First: 1, Last: h.newest}).BeingWritten(point); busy && h.err == nil {
		return []string{"the file was being written at this recovery point, so it may be half changed; `redoubt files versions` lists the points at which it rested"}
	}
	return nil
}

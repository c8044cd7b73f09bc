package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sort"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	defaultVersionSamples = 32
	maxVersionSamples     = 1000
	// pointsPerSample bounds the points that a search examines, including those that narrow changes down.
	pointsPerSample = 8
)

// versionSearch looks for one path in a group's recovery points, which it numbers from the oldest.
type versionSearch struct {
	*files
	ctx       context.Context
	group     redoubt.GroupID
	path      string
	listing   *history.Listing
	writes    bisect.Points // if set, the numbers are those of single writes, and not of the listing's batches
	examined  map[int]history.Point
	appliance *appliance.Appliance // private, and switched from point to point
	warnings  []string
	hint      string // for a path that is not found
	progress  func(string) error
	sightings *sightings // set in a search for deleted files
}

// ListFileVersions finds the recovery points at which a file changed or vanished.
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
	v := &versionSearch{files: s, ctx: ctx, group: redoubt.GroupID(r.GetGroup()), path: path.Clean("/" + string(r.GetPath()))[1:], examined: map[int]history.Point{},
		progress: func(text string) error { return out.Send(&adminv1.ListFileVersionsResponse{Progress: text}) }}
	defer v.releaseAppliance()
	result, err := v.run(r)
	if err != nil {
		return &redoubt.Error{Op: fmt.Sprintf("find the versions of %q in", "/"+v.path), Object: r.GetGroup(), Err: err}
	}
	result.NoLeader = read.NoLeader()
	return out.Send(result)
}

func (v *versionSearch) run(r *adminv1.ListFileVersionsRequest) (*adminv1.ListFileVersionsResponse, error) {
	count := int(cmp.Or(r.GetSamples(), defaultVersionSamples))
	if count < 2 || count > maxVersionSamples {
		return nil, fmt.Errorf("the number of samples must be between 2 and %d: %w", maxVersionSamples, redoubt.ErrInvalid)
	}
	first, last, err := v.span(r)
	if err != nil {
		return nil, err
	}
	samples, err := v.samples(first, last, count)
	if err != nil {
		return nil, err
	}
	var versions []guestfs.Version
	var exact bool
	plain := !r.GetPrevious() && !r.GetNewest() && !r.GetDeleted()
	if plain {
		versions, exact, err = guestfs.Versions(samples, count*pointsPerSample, v.examine)
	}
	// A file can be written and deleted within one batch, which may span a whole outage.
	if err == nil && (!plain || len(versions) == 1 && versions[0].Info == nil) {
		if samples, err = v.numberWrites(samples); err != nil {
			return nil, err
		}
		first, last = slices.Min(samples), slices.Max(samples)
		versions, exact, err = v.searchWrites(r, samples, 2*count*pointsPerSample)
	}
	if err != nil {
		return nil, err
	}
	if len(versions) == 1 && versions[0].Info == nil {
		return nil, &redoubt.Error{Op: "look up the path", Err: fmt.Errorf("it is in none of the %d recovery points that were examined, out of %d: %w", len(v.examined), last-first+1, redoubt.ErrNotFound),
			Hint: v.hint}
	}
	out := &adminv1.ListFileVersionsResponse{Examined: uint32(len(v.examined)), Points: uint32(last - first + 1), Exact: exact, Warnings: v.warnings}
	if v.sightings != nil {
		if newest := versions[len(versions)-1].Info; newest != nil && newest.Problem != "" {
			return nil, redoubt.NewRemoteError(newest.Problem, redoubt.ErrInvalid)
		}
		v.addDeleted(out, last)
		return out, nil
	}
	for _, version := range versions {
		from, to := v.examined[version.First], v.examined[version.Last]
		m := &adminv1.FileVersion{FirstPoint: from.Position.String(), FirstTime: admin.FromNanos(from.Time), Point: to.Position.String(), Time: admin.FromNanos(to.Time)}
		if version.Info != nil {
			m.Entry = fileEntry(*version.Info)
		}
		out.Versions = append(out.Versions, m)
	}
	return out, nil
}

// numberWrites switches the search from batches to single writes, and returns the new numbers of samples.
func (v *versionSearch) numberWrites(samples []int) (out []int, err error) {
	var at []redoubt.Position
	for _, number := range slices.Sorted(slices.Values(samples)) {
		p, err := v.point(number)
		if err != nil {
			return nil, err
		}
		if at == nil { // The first batch may have the start of the range.
			at = append(at, redoubt.Position{Epoch: p.Position.Epoch, LSN: p.First})
		}
		at = append(at, p.Position)
	}
	if v.writes, err = v.target.Store.History().AllPoints(v.ctx, v.group, at[len(at)-1]); err != nil {
		return nil, err
	}
	for _, p := range at {
		out = append(out, max(1, int(v.writes.UpTo(p.LSN))))
	}
	clear(v.examined)
	return out, nil
}

func (v *versionSearch) searchWrites(r *adminv1.ListFileVersionsRequest, samples []int, limit int) (versions []guestfs.Version, exact bool, err error) {
	switch {
	case r.GetPrevious():
		versions, err = guestfs.Previous(samples, v.lastCleanBefore, v.examine)
	case r.GetNewest():
		versions, err = guestfs.Newest(samples, v.examine)
	default:
		if r.GetDeleted() {
			v.sightings = &sightings{byName: map[string]sighting{}}
		}
		versions, exact, err = guestfs.Versions(guestfs.WithRecent(samples), limit, v.examine)
	}
	return versions, exact, err
}

// lastCleanBefore returns the number of the last write before a time that is not suspected to be encryption, or -1.
func (v *versionSearch) lastCleanBefore(t time.Time) int {
	if now := time.Now(); t.After(now) { // The guest's clock is ahead.
		t = now
	}
	p, _, err := v.target.Store.History().Resolve(v.ctx, v.group, timeline.PointSpec{Time: t})
	if err != nil {
		return -1
	}
	if s := v.target.suspicionOf(v.group, p); s != nil {
		p = s.Clean
	}
	return int(v.writes.UpTo(p.LSN))
}

func (v *versionSearch) point(number int) (history.Point, error) {
	if v.writes != nil {
		p := v.writes.At(uint64(number))
		_, written, err := v.target.Store.History().Resolve(v.ctx, v.group, timeline.PointSpec{Position: p})
		if errors.Is(err, redoubt.ErrNotFound) { // examine reports a point that was pruned during the search
			return history.Point{Position: p}, nil
		}
		return history.Point{Position: p, Time: written.UnixNano()}, err
	}
	found, err := v.listing.Points(v.ctx, v.listing.Len()-1-number, 1)
	if err != nil {
		return history.Point{}, err
	}
	return found[0], nil
}

// span returns the numbers of the first and the last point of the request. Both ends are rounded up to
// the end of their batch of writes.
func (v *versionSearch) span(r *adminv1.ListFileVersionsRequest) (first, last int, err error) {
	until, _, err := v.target.resolve(v.ctx, v.group, cmp.Or(r.GetUntil(), "latest"))
	if err != nil {
		return 0, 0, err
	}
	var since redoubt.Position
	if r.GetSince() != "" {
		since, _, err = v.target.resolve(v.ctx, v.group, r.GetSince())
		spec, _ := timeline.ParsePoint(r.GetSince()) // resolve reports the error.
		if beforeOldest := !spec.Time.IsZero() && errors.Is(err, redoubt.ErrNotFound); err != nil && !beforeOldest {
			return 0, 0, err
		}
	}
	if v.listing, err = v.target.Store.History().List(v.ctx, v.group); err != nil {
		return 0, 0, err
	}
	number := func(lsn redoubt.LSN) int {
		return sort.Search(v.listing.Len()-1, func(i int) bool {
			p, pointErr := v.point(i)
			err = cmp.Or(err, pointErr)
			return p.Position.LSN >= lsn
		})
	}
	if v.listing.Len() == 0 || since.LSN > until.LSN {
		return 0, 0, fmt.Errorf("there are no recovery points between --since and --until: %w", redoubt.ErrInvalid)
	}
	first, last = number(since.LSN), number(until.LSN)
	return first, last, err
}

// samples chooses up to count points, including both ends. Half of them are spread evenly over the
// time, which covers the thinned past, and half over the points, which covers busy periods.
func (v *versionSearch) samples(first, last, count int) (out []int, err error) {
	byNumber := count/2 + 1
	if last-first < count {
		count, byNumber = 0, last-first+1
	}
	for i := range byNumber {
		out = append(out, first+(last-first)*i/max(byNumber-1, 1))
	}
	from, err := v.point(first)
	to, toErr := v.point(last)
	for i, byTime := 1, count-byNumber; i <= byTime; i++ {
		at := from.Time + (to.Time-from.Time)/int64(byTime+1)*int64(i)
		out = append(out, min(max(v.listing.Len()-1-v.listing.Around(at, 1), first), last))
	}
	return out, cmp.Or(err, toErr)
}

// examine looks up the path in one point. A point that cannot be read counts as a version of its own.
func (v *versionSearch) examine(number int) (*guestfs.Info, error) {
	at, err := v.point(number)
	if err != nil {
		return nil, err
	}
	v.examined[number] = at
	if err := v.progress(fmt.Sprintf("examining recovery point %s (%d so far)", at.Position, len(v.examined))); err != nil {
		return nil, err
	}
	view, err := v.target.Store.View(v.ctx, v.group, at.Position)
	if errors.Is(err, redoubt.ErrNotFound) { // pruned during the search
		return &guestfs.Info{Problem: err.Error()}, nil
	} else if err != nil {
		return nil, err
	}
	defer view.Close()
	p := &openPoint{files: v.files, ctx: v.ctx, group: v.group, view: view, path: v.path, starting: v.progress, deadline: time.Now().Add(filePatience)}
	f, err := p.lookup(func() error { return v.switchTo(p) })
	if v.hint = cmp.Or(v.hint, p.volumeHint); p.volumeHint == "" {
		v.hint = "check the name with `redoubt files ls --at TIME`; a file that was never synced is in no point; for a short-lived file, run `redoubt files versions` with --since and --until, or more --samples; for a file that a failover lost, see `redoubt branch list`"
	}
	for _, w := range p.warnings {
		if !slices.Contains(v.warnings, w) {
			v.warnings = append(v.warnings, w)
		}
	}
	var info *guestfs.Info
	if err == nil && v.sightings != nil {
		info, err = v.sightings.list(f, number)
	} else if err == nil {
		info = new(f.Info())
	}
	switch {
	case err == nil:
		return info, nil
	case errors.Is(err, redoubt.ErrNotFound):
		return nil, nil
	case errors.Is(err, appliance.ErrNotInstalled):
		return nil, err
	case errors.Is(err, redoubt.ErrCorrupt), errors.Is(err, redoubt.ErrInvalid):
		return &guestfs.Info{Problem: err.Error()}, nil
	}
	return nil, err
}

// switchTo gives p the search's appliance. It starts another only if that cannot read p, for example
// because a disk has grown.
func (v *versionSearch) switchTo(p *openPoint) (err error) {
	if v.appliance == nil || v.appliance.Wait(v.ctx) != nil || v.appliance.Switch(v.ctx, p.reopen) != nil {
		if v.releaseAppliance(); v.ctx.Err() != nil {
			return v.ctx.Err()
		}
		v.appliance, err = v.appliances.Acquire("", p.reopen)
	}
	p.appliance = v.appliance
	return err
}

func (v *versionSearch) releaseAppliance() {
	if v.appliance != nil {
		v.appliance.Release()
		v.appliance = nil
	}
}

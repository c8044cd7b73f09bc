package guestfs

import (
	"maps"
	"slices"
	"time"
)

// Version is a range of recovery points in which a file looked the same whenever it was examined.
type Version struct {
	Info        *Info // nil if the file did not exist
	First, Last int   // the numbers of the oldest and the newest point that were examined
}

// Versions finds where a file changed in a sequence of recovery points. It calls examine for the
// points with the given numbers, and then halves each interval whose ends differ, until the ends are
// neighbours or examine has been called limit times. All intervals are halved in turn, so a file that
// changes constantly is sampled evenly. exact reports whether every change was narrowed down.
//
// The search cannot see a change that is undone between two examined points.
func Versions(samples []int, limit int, examine func(point int) (*Info, error)) (versions []Version, exact bool, err error) {
	seen := map[int]*Info{}
	next := slices.Compact(slices.Sorted(slices.Values(samples)))
	for len(next) > 0 && len(seen) < limit {
		for _, point := range next[max(0, len(next)-(limit-len(seen))):] { // the newest, if not all fit
			if seen[point], err = examine(point); err != nil {
				return nil, false, err
			}
		}
		versions, next = nil, nil
		for _, point := range slices.Sorted(maps.Keys(seen)) {
			if n := len(versions) - 1; n >= 0 && sameVersion(versions[n].Info, seen[point]) {
				versions[n].Last = point
				continue
			} else if n >= 0 && point > versions[n].Last+1 {
				next = append(next, (versions[n].Last+point)/2)
			}
			versions = append(versions, Version{Info: seen[point], First: point, Last: point})
		}
	}
	return versions, len(next) == 0, nil
}

// WithRecent returns the samples in order, together with points at growing distances from the last one,
// because most losses are recent. They find a file whose life was an eighth of the time since then.
func WithRecent(samples []int) []int {
	first, last := slices.Min(samples), slices.Max(samples)
	for back := 1; last-back > first; back += 1 + back/8 {
		samples = append(samples, last-back)
	}
	return slices.Compact(slices.Sorted(slices.Values(samples)))
}

// Previous returns the version in the last sample, after the newest earlier one with other content, if
// there is one. It passes over empty versions, because programs truncate a file before they overwrite it.
// New data can reach the disk before the file's new times do, so the search ends at the point that
// lastBefore returns for the time of the change, or finds nothing if that is negative.
func Previous(samples []int, lastBefore func(time.Time) int, examine func(point int) (*Info, error)) ([]Version, error) {
	last := slices.Max(samples)
	current, err := examine(last)
	versions := []Version{{current, last, last}}
	if err != nil || current == nil || current.Problem != "" || current.Type() != Regular {
		return versions, err
	}
	end := lastBefore(current.Changed)
	if end < slices.Min(samples) {
		return versions, nil
	}
	samples = slices.DeleteFunc(slices.Clone(samples), func(point int) bool { return point > end })
	older, err := Newest(append(samples, end), func(point int) (*Info, error) {
		i, err := examine(point)
		if err != nil || i == nil || i.Size == 0 || i.Size == current.Size && i.Modified.Equal(current.Modified) {
			return nil, err
		}
		return i, nil
	})
	for _, v := range slices.Backward(older) {
		if v.Info != nil && v.Info.Problem == "" {
			return append([]Version{v}, versions...), err
		}
	}
	return versions, err
}

// Newest is like Versions, but only looks for the newest point in which the file is readable.
func Newest(samples []int, examine func(point int) (*Info, error)) (versions []Version, err error) {
	samples = WithRecent(samples)
	first, last := samples[0], samples[len(samples)-1]
	for has, lacks := -1, last+1; lacks > max(has+1, first); {
		point := (has + lacks) / 2
		if has < 0 {
			point, samples = samples[len(samples)-1], samples[:len(samples)-1]
		}
		i, err := examine(point)
		if err != nil {
			return nil, err
		}
		if versions = append(versions, Version{i, point, point}); i != nil && i.Problem == "" {
			has = point
		} else {
			lacks = point
		}
	}
	slices.SortFunc(versions, func(a, b Version) int { return b.Last - a.Last })
	versions = slices.CompactFunc(versions, func(a, b Version) bool { return sameVersion(a.Info, b.Info) })
	slices.Reverse(versions)
	return versions, nil
}

// sameVersion ignores inode numbers, which FAT invents at each mount, and the text of problems,
// which may name the point.
func sameVersion(a, b *Info) bool {
	switch {
	case a == nil || b == nil:
		return a == b
	case a.Problem != "" || b.Problem != "":
		return a.Problem != "" && b.Problem != ""
	}
	sameTimes := a.Modified.Equal(b.Modified) && a.Changed.Equal(b.Changed)
	sameAccess := a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID
	return sameTimes && sameAccess && a.Size == b.Size && a.Target == b.Target
}

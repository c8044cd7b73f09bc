package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
)

// A Description says which recovery point was archived.
type Description struct {
	Group       redoubt.GroupID   `json:"group"`
	Position    redoubt.Position  `json:"position"`
	Time        time.Time         `json:"time"`
	Bookmark    string            `json:"bookmark,omitempty"`
	Consistency string            `json:"consistency,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"` // for the writer's own use
}

// A Point is an archived recovery point. Only those that Write and Points return can be opened.
type Point struct {
	Description
	ID       string         `json:"id"`
	Archived time.Time      `json:"archived"`
	Until    time.Time      `json:"until"` // the end of its lock
	Disks    []redoubt.Disk `json:"disks"`
	Uploaded uint64         `json:"uploaded"` // bytes of the packs that it added

	manifest *manifest
}

// A manifest is the root of a point.
type manifest struct {
	Point
	Format   int                    `json:"format"`
	Sequence uint64                 `json:"sequence"`          // greater than that of the group's earlier manifests
	Partial  bool                   `json:"partial,omitempty"` // a checkpoint of an upload, and not a point
	Locked   time.Time              `json:"locked"`            // all packs and pages are locked at least until then
	Roots    map[redoubt.DiskID]ref `json:"roots"`
	Pages    []page                 `json:"pages"`
	NextPack uint32                 `json:"next_pack"`

	object object
}

const formatVersion = 1

// pointPrefix returns the prefix of a group's manifests, or of all if group is empty.
func (a *Archive) pointPrefix(group redoubt.GroupID) string {
	if group == "" {
		return a.id + "/points/"
	}
	return a.id + "/points/" + tag(a.nameKey, "group "+string(group)) + "-"
}

// untilOf returns the end of the lock that the name of a manifest states.
func untilOf(name string) time.Time {
	_, rest, _ := strings.Cut(path.Base(name), "-")
	text, _, _ := strings.Cut(rest, "-")
	seconds, _ := strconv.ParseInt(text, 10, 64) // the name is authenticated
	return time.Unix(seconds, 0)
}

// putJSON stores an object that consists of one blob, and returns its size.
func (a *Archive) putJSON(ctx context.Context, name string, value any, until time.Time) (object, int64, error) {
	text, err := json.Marshal(value)
	if err == nil && len(text) > maxBlob/2 {
		err = fmt.Errorf("the description of the point is too large: %w", redoubt.ErrInvalid)
	}
	if err != nil {
		return object{}, 0, err
	}
	data := a.appendBlob([]byte(header), a.objectKey(name), text)
	o, err := a.bucket.put(ctx, name, data, until)
	return o, int64(len(data)), err
}

// getJSON returns the text that putJSON stored.
func (a *Archive) getJSON(ctx context.Context, o object, size int64) ([]byte, error) {
	blob, err := a.bucket.get(ctx, o, int64(len(header)), size-int64(len(header)))
	if err != nil {
		return nil, err
	}
	return a.openBlob(a.objectKey(o.Name), uint32(len(header)), blob)
}

func (a *Archive) putManifest(ctx context.Context, m *manifest) (err error) {
	m.Format, m.ID, m.Archived, m.manifest = formatVersion, randomHex(16), time.Now().UTC(), m
	name := fmt.Sprintf("%s%d-%s-", a.pointPrefix(m.Group), m.Until.Unix(), m.ID)
	m.object, _, err = a.putJSON(ctx, name+tag(a.nameKey, name), m, m.Until)
	return err
}

func decodeManifest(text []byte) (*manifest, error) {
	m := &manifest{}
	err := json.Unmarshal(text, m)
	if m.Format > formatVersion {
		return nil, &redoubt.Error{Op: "read an archived point", Err: redoubt.ErrVersion, Hint: "use a newer version of Redoubt"}
	}
	// Names become file names, and a stolen node could have written them.
	valid := err == nil && m.Format == formatVersion && redoubt.ValidName("group", string(m.Group)) == nil
	for _, d := range m.Disks {
		valid = valid && redoubt.ValidName("disk", d.Name) == nil && d.Size <= spans[rootLevel+1]
	}
	for _, p := range m.Pages {
		valid = valid && p.Size > int64(len(header)) && p.Size <= maxBlob
	}
	if !valid {
		return nil, damaged("a manifest is invalid")
	}
	m.manifest = m
	return m, nil
}

// listManifests returns a group's manifests, or those of all groups. If some that should still be
// locked are unreadable, it returns the others together with an error that wraps errDamaged.
func (a *Archive) listManifests(ctx context.Context, group redoubt.GroupID) ([]*manifest, error) {
	names, _, err := a.bucket.originals(ctx, a.pointPrefix(group), a.nameKey)
	if err != nil {
		return nil, err
	}
	all, damage := make([]*manifest, len(names)), make([]error, len(names))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelRequests)
	for i, name := range names {
		reads.Go(func() error {
			err := name.authentic(func(v listed) (err error) {
				all[i], err = a.manifests.Load(v.object, func() (*manifest, int64, error) { return a.getManifest(ctx, v) })
				return err
			})
			if !errors.Is(err, errDamaged) {
				return err
			}
			if untilOf(name.name).After(time.Now()) { // otherwise, it was collected and only junk is left
				damage[i] = err
			}
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(m *manifest) bool { return m == nil }), cmp.Or(damage...)
}

func (a *Archive) getManifest(ctx context.Context, v listed) (*manifest, int64, error) {
	text, err := a.getJSON(ctx, v.object, v.size)
	if err != nil {
		return nil, 0, err
	}
	m, err := decodeManifest(text)
	if err != nil {
		return nil, 0, err
	}
	m.object = v.object
	return m, 2 * int64(len(text)), nil
}

// Points returns the points of a group, or of all groups if it is empty, oldest first. If some
// manifests are damaged, it returns the other points together with redoubt.ErrCorrupt.
func (a *Archive) Points(ctx context.Context, group redoubt.GroupID) ([]Point, error) {
	manifests, err := a.listManifests(ctx, group)
	var points []Point
	for _, m := range manifests {
		if !m.Partial {
			points = append(points, m.Point)
		}
	}
	slices.SortFunc(points, Point.Compare)
	return points, err
}

// Compare orders points by their time, and copies of the same point by when they were archived.
func (p Point) Compare(q Point) int {
	return cmp.Or(p.Time.Compare(q.Time), p.Position.Compare(q.Position), p.Archived.Compare(q.Archived))
}

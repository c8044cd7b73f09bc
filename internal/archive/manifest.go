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
	// PossibleDamage says that the host had warned of replicated damage when the point was archived.
	PossibleDamage bool `json:"possible_damage,omitempty"`
	// OutOfOrder says that the site itself chose an earlier point: as a repair, or because it precedes suspicious writes.
	OutOfOrder bool `json:"out_of_order,omitempty"`
	Marks
}

// Inconsistent is the Consistency of a point that is not even crash-consistent.
const Inconsistent = "inconsistent"

// A Point is an archived recovery point. Only those that Write and Points return can be opened.
type Point struct {
	Description
	ID       string         `json:"id"`
	Archived time.Time      `json:"archived"`
	Until    time.Time      `json:"until"` // the end of its lock
	Disks    []redoubt.Disk `json:"disks"`
	Uploaded uint64         `json:"uploaded"` // bytes of the packs that it added
	Replaced bool           `json:"-"`        // set by ReadMarks: it is damaged, and an intact copy covers it

	manifest *manifest
}

// A manifest is the root of a point, or of a checkpoint of its upload.
type manifest struct {
	Point
	Format   int                    `json:"format"`
	Sequence uint64                 `json:"sequence"` // greater than that of the group's earlier manifests
	Locked   time.Time              `json:"locked"`   // all packs and pages are locked at least until then
	Roots    map[redoubt.DiskID]ref `json:"roots"`
	Pages    []page                 `json:"pages"`
	NextPack uint32                 `json:"next_pack"`

	object object
}

const formatVersion = 1

// pointPrefix returns the prefix of a group's points, or of all points if group is empty.
func (a *Archive) pointPrefix(group redoubt.GroupID) string {
	return a.id + "/points/" + a.groupTag(group)
}

// checkpointPrefix is like pointPrefix for checkpoints.
func (a *Archive) checkpointPrefix(group redoubt.GroupID) string {
	return a.id + "/checkpoints/" + a.groupTag(group)
}

func (a *Archive) groupTag(group redoubt.GroupID) string {
	if group == "" {
		return ""
	}
	return tag(a.nameKey, "group "+string(group)) + "-"
}

// field returns a field of a manifest's name, which is GROUP-SEQUENCE-UNTIL-ID-TAG.
func (o original) field(i int) string {
	if fields := strings.Split(path.Base(o.name), "-"); i < len(fields) {
		return fields[i]
	}
	return ""
}

func (o original) number(field int) uint64 {
	n, _ := strconv.ParseUint(o.field(field), 10, 63) // the name is authenticated
	return n
}

func (o original) sequence() uint64 { return o.number(1) }

func (o original) until() time.Time { return time.Unix(int64(o.number(2)), 0) }

// putJSON stores an object that consists of one blob, and returns its size.
func (a *Archive) putJSON(ctx context.Context, name string, value any, until time.Time) (object, int64, error) {
	text, err := json.Marshal(value)
	if err == nil && len(text) > maxBlob/2 {
		err = fmt.Errorf("%s would be larger than %d bytes: %w", name, maxBlob/2, redoubt.ErrInvalid)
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

func (a *Archive) putManifest(ctx context.Context, prefix string, m *manifest) (err error) {
	m.Format, m.ID, m.Archived, m.manifest = formatVersion, randomHex(16), time.Now().UTC(), m
	name := fmt.Sprintf("%s%d-%d-%s-", prefix, m.Sequence, m.Until.Unix(), m.ID)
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

func (a *Archive) loadManifest(ctx context.Context, name original) (m *manifest, _ error) {
	err := name.authentic(func(v listed) (err error) {
		m, err = a.manifests.Load(v.object, func() (*manifest, int64, error) { return a.getManifest(ctx, v) })
		return err
	})
	return m, err
}

// mayBeJunk reports whether a failure to load a manifest may only mean that it has expired and was
// collected, and that someone else has used its name.
func (o original) mayBeJunk(err error) bool {
	return o.until().Before(time.Now()) && !interrupted(err) && !errors.Is(err, redoubt.ErrVersion)
}

// newestManifest returns the group's newest point or checkpoint that is not damaged, or an empty
// manifest, and the greatest sequence number.
func (a *Archive) newestManifest(ctx context.Context, group redoubt.GroupID) (_ *manifest, sequence uint64, _ error) {
	var names []original
	for _, prefix := range []string{a.pointPrefix(group), a.checkpointPrefix(group)} {
		found, _, err := a.bucket.originals(ctx, prefix, a.nameKey)
		if err != nil {
			return nil, 0, err
		}
		names = append(names, found...)
	}
	slices.SortFunc(names, func(a, b original) int { return cmp.Compare(b.sequence(), a.sequence()) })
	for _, name := range names {
		sequence = max(sequence, name.sequence())
		if m, err := a.loadManifest(ctx, name); m != nil || !errors.Is(err, errDamaged) && !name.mayBeJunk(err) {
			return m, sequence, err
		}
	}
	return &manifest{}, sequence, nil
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
// manifests cannot be read, it returns the other points together with redoubt.ErrCorrupt.
func (a *Archive) Points(ctx context.Context, group redoubt.GroupID) ([]Point, error) {
	l, err := a.List(ctx, group)
	return l.Points, cmp.Or(err, l.Damage)
}

// A Listing is the result of Points, for callers that draw conclusions from the absence of a point.
type Listing struct {
	Points []Point
	Damage error // what Points reports as redoubt.ErrCorrupt
	// Refusal says why a manifest that may be intact was not read, for example for lack of
	// permission. If it is nil, any point that is not listed is gone or damaged.
	Refusal error
}

// List is like Points, but tells damaged manifests apart from those that could not be read.
func (a *Archive) List(ctx context.Context, group redoubt.GroupID) (l Listing, _ error) {
	names, _, err := a.bucket.originals(ctx, a.pointPrefix(group), a.nameKey)
	if err != nil {
		return l, err
	}
	manifests, problems := make([]*manifest, len(names)), make([]error, len(names))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelRequests)
	for i, name := range names {
		reads.Go(func() error {
			if manifests[i], problems[i] = a.loadManifest(ctx, name); interrupted(problems[i]) {
				return problems[i]
			}
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return l, err
	}
	for i, err := range problems {
		if err == nil {
			l.Points = append(l.Points, manifests[i].Point)
			continue
		}
		if !errors.Is(err, errDamaged) {
			l.Refusal = cmp.Or(l.Refusal, err)
		}
		if l.Damage == nil && !names[i].mayBeJunk(err) {
			l.Damage = &redoubt.Error{Op: "list archived points", Err: redoubt.NewRemoteError(err.Error(), err, errDamaged)}
		}
	}
	slices.SortFunc(l.Points, Point.Compare)
	return l, nil
}

// Compare orders points by their time, and copies of the same point by when they were archived.
func (p Point) Compare(q Point) int {
	return cmp.Or(p.Time.Compare(q.Time), p.Position.Compare(q.Position), p.Archived.Compare(q.Archived))
}

// LockedOrKept returns the word for what happens to a point until its Until. A folder has no locks.
func LockedOrKept(url string) string {
	if IsFolder(url) {
		return "kept"
	}
	return "locked"
}

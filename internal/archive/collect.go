package archive

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
)

// Collected is the result of a collection.
type Collected struct {
	Points       int    // that remain
	Deleted      int    // versions and delete markers
	DeletedBytes uint64 // in those versions
	StoredBytes  uint64 // in the versions that remain
	Missing      int    // versions that locked points name, but the bucket lacks
	Cold         int    // needed versions in a storage class that cannot be read directly
}

// A collector deletes what has expired.
type collector struct {
	Collected
	a *Archive
	// needed has the objects that remaining points use, by the hashes of their names. Locks alone would
	// protect them, but asking costs a request each.
	needed     map[uint64]neededObject
	seed       maphash.Seed
	problem    error // the first one that did not stop the collection
	unreadPage bool
}

type neededObject struct {
	version uint64 // its hash
	unseen  bool   // it should be locked, and was not yet listed
}

// Collect deletes the archive's versions whose lock has expired, except those of each group's last
// points if keep returns true for them. keep may be nil. Collect is safe while other processes
// write or collect.
func (a *Archive) Collect(ctx context.Context, keep func(Point) bool) (Collected, error) {
	l, err := a.List(ctx, "")
	if err := cmp.Or(err, l.Refusal); err != nil { // the unread manifest could be that of a last point
		return Collected{}, err
	}
	unmarked := a.ReadMarks(ctx, l.Points)
	if unmarked != nil && !errors.Is(unmarked, errDamaged) {
		return Collected{}, unmarked
	}
	c := &collector{a: a, needed: map[uint64]neededObject{}, seed: maphash.MakeSeed(), problem: cmp.Or(l.Damage, unmarked)}
	now, last := a.bucket.now(), lastPoints(l.Points)
	var lastLock time.Time
	for _, p := range l.Points {
		if !p.Until.After(now) && (keep == nil || !last[p.ID] || !keep(p)) {
			continue
		}
		if c.Points++; p.Until.After(lastLock) {
			lastLock = p.Until
		}
		// Another node may collect a point that is about to expire, so its objects do not count as missing.
		if err := c.mark(ctx, p.manifest, p.Until.After(now.Add(maxSkew)) && !p.Replaced); err != nil {
			return Collected{}, err
		}
	}
	// Only their locks protect the packs of a point whose manifest or pack table cannot be read.
	if l.Damage != nil || c.unreadPage {
		if locked, err := a.Locked(ctx); !locked {
			return Collected{}, cmp.Or(err, damaged("nothing is deleted from this unlocked copy while the packs of a point are unknown"))
		}
	}
	if err := c.markDocuments(ctx); err != nil {
		return Collected{}, err
	}
	// Manifests go first, so that no listed point lacks its data.
	for _, prefix := range []string{a.pointPrefix(""), a.checkpointPrefix(""), a.packPrefix(), a.documentPrefix(""), probePrefix} {
		if err := c.sweep(ctx, prefix); err != nil {
			return c.Collected, err
		}
	}
	// Once the last lock has ended, only expired key files open the points that were kept.
	if c.Points == 0 || lastLock.After(a.bucket.now().Add(maxSkew)) {
		if err := c.sweep(ctx, keyPrefix+a.id); err != nil {
			return c.Collected, err
		}
	}
	for _, n := range c.needed {
		if n.unseen {
			c.Missing++
		}
	}
	return c.Collected, c.problem
}

// Locked reports whether the manifests of all unexpired points are locked. Those in a copy are not.
func (a *Archive) Locked(ctx context.Context) (bool, error) {
	expiry := a.bucket.lockedUntil
	if f, ok := a.bucket.backend.(*folder); ok { // Its expiry times protect against collection as locks do.
		expiry = func(ctx context.Context, o object) (time.Time, error) {
			r, err := f.call(ctx, folderRequest{Action: readExpiry, Op: "read " + o.Name + " from", Name: o.Name})
			return r.Until, err
		}
	}
	names, _, err := a.bucket.originals(ctx, a.pointPrefix(""), a.nameKey)
	for _, o := range names {
		if len(o.versions) > 0 && time.Until(o.until()) > maxSkew {
			if until, err := expiry(ctx, o.versions[0].object); err != nil || until.Before(o.until()) {
				return false, err
			}
		}
	}
	return err == nil, err
}

// lastPoints returns the IDs of each group's newest consistent point, and of the point that was
// archived last. They differ if a host's clock was wrong, or if a group went back to an earlier point.
// It adds the newest consistent point without marks. points must be sorted.
func lastPoints(points []Point) map[string]bool {
	newest, archivedLast := map[redoubt.GroupID]string{}, map[redoubt.GroupID]*manifest{}
	clean := map[redoubt.GroupID]string{}
	for _, p := range points {
		if p.Consistency != Inconsistent {
			if newest[p.Group] = p.ID; p.Marks == (Marks{}) {
				clean[p.Group] = p.ID
			}
		}
		if m := archivedLast[p.Group]; m == nil || p.manifest.Sequence >= m.Sequence {
			archivedLast[p.Group] = p.manifest
		}
	}
	ids := map[string]bool{}
	for group, m := range archivedLast {
		ids[m.ID], ids[newest[group]], ids[clean[group]] = true, true, true
	}
	return ids
}

// need notes a needed version, and reports whether that is news.
func (c *collector) need(o object, locked bool) bool {
	hash := maphash.String(c.seed, o.Name)
	was, known := c.needed[hash]
	c.needed[hash] = neededObject{maphash.String(c.seed, o.Version), was.unseen || locked}
	return !known || locked && !was.unseen
}

// unneeded returns those versions of one name that no point needs. Copying a bucket changes the
// version IDs, so all versions are kept if none has the expected one.
func (c *collector) unneeded(versions []listed) []listed {
	if len(versions) == 0 {
		return nil
	}
	hash := maphash.String(c.seed, versions[0].Name)
	n, needed := c.needed[hash]
	expected := func(v listed) bool { return maphash.String(c.seed, v.Version) == n.version }
	copied := !slices.ContainsFunc(versions, expected)
	return slices.DeleteFunc(versions, func(v listed) bool {
		if !needed || v.marker {
			return false
		}
		keep := copied || expected(v)
		if c.needed[hash] = (neededObject{version: n.version}); keep && v.cold {
			c.Cold++
		}
		return keep
	})
}

func (c *collector) mark(ctx context.Context, m *manifest, locked bool) error {
	c.need(m.object, locked)
	for _, p := range m.Pages {
		if !c.need(p.object, locked) {
			continue
		}
		packs, err := c.a.newStore(nil, 0).packs(ctx, p)
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		c.unreadPage = c.unreadPage || locked && err != nil
		if locked && !errors.Is(err, errMissing) { // A missing page is counted.
			c.problem = cmp.Or(c.problem, err)
		}
		for _, p := range packs {
			c.need(p.object, locked)
		}
	}
	return nil
}

func (c *collector) sweep(ctx context.Context, prefix string) error {
	var candidates, sameName []listed
	err := c.a.bucket.list(ctx, prefix, func(v listed) (err error) {
		if strings.HasSuffix(v.Name, "/") { // some servers list their directories
			return nil
		}
		c.StoredBytes += uint64(v.size)
		if len(sameName) > 0 && sameName[0].Name != v.Name {
			candidates, sameName = append(candidates, c.unneeded(sameName)...), nil
		}
		sameName = append(sameName, v)
		// The listing continues from a version of its current page, so those must not be deleted yet.
		if len(candidates) >= 2*listPage {
			err = c.remove(ctx, candidates[:listPage])
			candidates = slices.Delete(candidates, 0, listPage)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.remove(ctx, append(candidates, c.unneeded(sameName)...))
}

func (c *collector) remove(ctx context.Context, candidates []listed) error {
	removed, refusals := make([]bool, len(candidates)), make([]error, len(candidates))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(parallelRequests)
	// The versions of one name are deleted in turn, because servers lock the name for each request.
	for first, v := range candidates {
		if first > 0 && candidates[first-1].Name == v.Name {
			continue
		}
		requests.Go(func() error {
			for i := first; i < len(candidates) && candidates[i].Name == v.Name; i++ {
				// One version that cannot be deleted, such as junk under a legal hold, must not keep the others.
				if removed[i], refusals[i] = c.a.bucket.removeExpired(ctx, candidates[i]); interrupted(refusals[i]) {
					return refusals[i]
				}
			}
			return nil
		})
	}
	err := requests.Wait()
	for i, v := range candidates {
		if c.problem = cmp.Or(c.problem, refusals[i]); removed[i] {
			c.Deleted++
			c.DeletedBytes += uint64(v.size)
			c.StoredBytes -= uint64(v.size)
		}
	}
	return err
}

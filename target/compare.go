package target

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/target/pace"
	"github.com/redoubt-dr/redoubt/target/view"
)

// comparer reads recovery points for verifications and resynchronisations, and records the results.
type comparer struct {
	*localNode
	points    *pointOpener
	pace      *pace.Pacer      // limits the reads
	keys      secret.GroupKeys // encrypt the cached checksums; may be nil
	digestDir string           // has a directory of cached checksums for each group that this node has hashed
}

// Comparisons returns what a compare.Server serves: the disks of a group at a position.
func (c *comparer) Comparisons() compare.Store { return comparisons{c} }

// comparisons implements compare.Store, whose methods are not meant to become methods of Store.
type comparisons struct{ *comparer }

// OpenImage opens a View for the group's own source.
func (c comparisons) OpenImage(ctx context.Context, peer pki.Identity, a compare.Ask) (compare.Image, error) {
	if err := c.node.Barrier(ctx); err != nil {
		return nil, err
	}
	g, err := c.comparedBy(peer, a.Group)
	if err != nil {
		return nil, err
	}
	if g.UUID != a.UUID {
		return nil, &redoubt.Error{Op: "compare the disks of group", Object: string(a.Group), Err: fmt.Errorf("the group of that name at the secondary site has a different UUID: %w", redoubt.ErrInvalid)}
	}
	at := a.At
	if at.IsZero() {
		at = g.Committed
		if a.Most != 0 && a.Most < at.LSN {
			fork, _ := g.Lineage.Find(at.Epoch) // the host may still be in an earlier epoch
			at.LSN = max(a.Most, fork.At)
		}
		if past, _ := c.catalog.Timeline(g.ID); !a.Torn && past.Cuts.Only(at.Epoch) { // a cut may be arriving
			if gap, between := past.Hidden(at); between {
				at.LSN = gap.After
			}
		}
	}
	check := c.history.Check
	if a.Torn {
		check = c.history.CheckStored
	}
	v, err := c.points.openPoint(ctx, a.Group, at, check)
	if err != nil {
		return nil, err
	}
	image := pacedImage{v, c.pace}
	if a.Urgent {
		image.pace = nil
	}
	if a.Torn {
		return c.storedImage(g.ID, image), nil
	}
	if a.Branch != "" {
		if err := c.pinForHost(ctx, &g, a.Branch, at); err != nil {
			// The host still needs the point's fingerprint, which guards the branch against a wrong base.
			c.complaints.Warn(c.logger, c.now(), "pin for "+string(g.ID), "cannot pin the recovery point that a branch starts from; export the branch before that point expires",
				"group", g.ID, "branch", a.Branch, "point", at.String(), "err", err)
		}
	}
	// The writer may read what its disks ought to hold now, and nothing of the past.
	readable := at == g.Committed && g.Writer == catalog.SourceWriter(g.Source)
	return pointImage{summedImage{image, c.Digests(a.Group, v)}, readable, c.history, &g}, nil
}

// storedImage returns what a resynchronisation compares with. Lost data must differ from whatever the
// host has, so the stored sums of a chunk do not count while a part of it is lost.
func (c *comparer) storedImage(id redoubt.GroupID, image pacedImage) compare.Image {
	lostIn := func(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) ([]redoubt.Extent, error) {
		if c.catalog.Redundancy(id).Lost == 0 { // This can change during a comparison.
			return nil, nil
		}
		return image.LostIn(ctx, d, e)
	}
	return lossyImage{summedImage{image, c.memo(id, image.View, func(d redoubt.DiskID, e redoubt.Extent) error {
		lost, err := lostIn(context.Background(), d, e)
		if err == nil && len(lost) > 0 {
			return redoubt.ErrCorrupt
		}
		return err
	})}, lostIn}
}

// comparedBy returns the group if peer is its source.
func (c *comparer) comparedBy(peer pki.Identity, id redoubt.GroupID) (catalog.Group, error) {
	g, err := c.group(id)
	if err != nil {
		return g, err
	}
	if peer != (pki.Identity{Role: pki.RoleSource, Name: g.Source}) {
		return g, &redoubt.Error{Op: "compare the disks of group", Object: string(id), Err: fmt.Errorf("%s is not the group's protected host: %w", peer, redoubt.ErrDenied)}
	}
	return g, nil
}

// Note remembers what the source found.
func (c comparisons) Note(ctx context.Context, peer pki.Identity, id redoubt.GroupID, r compare.Record) error {
	if _, err := c.comparedBy(peer, id); err != nil {
		return err
	}
	return c.propose(ctx, catalog.RecordVerification{Group: id, Verification: verification(r, peer.String())})
}

func verification(r compare.Record, by string) catalog.Verification {
	v := catalog.Verification{At: r.At, Root: r.Root, Started: r.Started, Finished: r.Finished, Compared: r.Compared, By: by,
		Blocks: r.Blocks, Moved: r.Moved, Unsettled: r.Unsettled, Differing: r.Differing, Passes: r.Passes}
	for _, x := range r.Extents[:min(len(r.Extents), catalog.KeptDiffering)] {
		v.Extents = append(v.Extents, catalog.DiskExtent{Disk: x.Disk, Extent: x.Extent})
	}
	return v
}

// pacedImage is a View that is read no faster than ingest leaves room for.
type pacedImage struct {
	*view.View
	pace *pace.Pacer // nil: no limit
}

// Read fills p with what the disk held.
func (i pacedImage) Read(ctx context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	err := ctx.Err()
	if i.pace != nil {
		err = i.pace.Wait(ctx, int64(len(p)))
	}
	if err != nil {
		return err
	}
	return i.ReadOnce(d, p, off)
}

// summedImage is an image whose sums are stored.
type summedImage struct {
	pacedImage
	digests compare.Digests
}

// Digests returns the stored sums.
func (i summedImage) Digests() compare.Digests { return i.digests }

// pointImage is a recovery point.
type pointImage struct {
	summedImage
	readable bool
	history  *history.History
	group    *catalog.Group
}

// Identify returns the fingerprint of the history that leads to the point.
func (i pointImage) Identify(ctx context.Context) (compare.Fingerprint, error) {
	last, err := i.history.LastFingerprint(ctx, i.group, i.Position())
	return compare.Fingerprint(last), err
}

// Readable reports whether the source may read the data, to repair its disks.
func (i pointImage) Readable() bool { return i.readable }

// lossyImage is what a resynchronisation compares with. Only its hashes leave the node.
type lossyImage struct {
	summedImage
	lostIn func(context.Context, redoubt.DiskID, redoubt.Extent) ([]redoubt.Extent, error)
}

// Read returns random bytes for the ranges that are lost. They differ from whatever the source has, so
// it sends those blocks again.
func (i lossyImage) Read(ctx context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	all := redoubt.Extent{Off: off, Len: uint64(len(p))}
	lost, err := i.lostIn(ctx, d, all)
	if err != nil {
		return err
	}
	for _, e := range lost {
		_, _ = rand.Read(p[e.Off-off:][:e.Len]) // It never fails.
	}
	for _, e := range extents.Without(all, lost) {
		if err := i.pacedImage.Read(ctx, d, p[e.Off-off:][:e.Len], e.Off); err != nil {
			return err
		}
	}
	return nil
}

// Root computes the root hash of a point, and remembers it.
func (c *comparer) Root(ctx context.Context, id redoubt.GroupID, at redoubt.Position, progress func(done, all uint64)) (compare.Record, error) {
	v, err := c.points.View(ctx, id, at)
	if err != nil {
		return compare.Record{}, err
	}
	defer v.Close()
	r, err := compare.Root(ctx, pacedImage{v, c.pace}, c.now, progress)
	if err == nil { // first, because the root may push the last comparison out of the catalog's list
		err = c.changeStanding(ctx, id, func(*compare.Standing) {})
	}
	if err == nil {
		err = c.propose(ctx, catalog.RecordVerification{Group: id, Verification: verification(r, catalog.TargetWriter(c.self))})
	}
	return r, err
}

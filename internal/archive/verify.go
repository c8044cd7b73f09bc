package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
)

// VerifyOptions extends or limits a verification.
type VerifyOptions struct {
	// Source is the same recovery point at the site. If it is set, the content is compared with it.
	Source Source
	// If Parts is not 0, only one share is verified. Successive values of Part cover the whole point.
	Part, Parts int
	// Pace is called with the length of each piece of data, and may wait to slow the download. It may be nil.
	Pace func(n int) error
}

func (o VerifyOptions) includes(n uint64) bool {
	parts := uint64(max(1, o.Parts))
	return n%parts == uint64(o.Part)%parts
}

// Verify downloads a point, checks its blocks against their hashes, and checks that its objects are
// locked. It returns the bytes of data that it checked. Failed checks wrap redoubt.ErrCorrupt.
func (a *Archive) Verify(ctx context.Context, p Point, o VerifyOptions) (checked uint64, err error) {
	r := a.Open(ctx, p)
	defer func() { _ = r.Close() }() // never fails
	for _, d := range p.Disks {
		c := &comparison{source: o.Source, disk: d}
		for off := uint64(0); off < d.Size && err == nil; off += spans[rootLevel] {
			err = r.verifyRange(redoubt.Extent{Off: off, Len: min(spans[rootLevel], d.Size-off)}, o, c)
		}
		checked += c.checked
	}
	if err == nil && !IsFolder(a.bucket.url) {
		err = r.verifyLocks(o)
	}
	if err != nil {
		err = &redoubt.Error{Op: "verify archived point " + p.Position.String() + " of", Object: string(p.Group), Err: err}
	}
	return checked, err
}

// verifyRange verifies the range of one entry of a root. Its children are dealt out to the shares.
func (r *Reader) verifyRange(whole redoubt.Extent, o VerifyOptions, c *comparison) error {
	entries, err := r.entries(r.ctx, c.disk, 2, whole)
	for i := 0; i < len(entries) && err == nil; i++ {
		e := redoubt.Extent{Off: whole.Off + uint64(i)*spans[2], Len: spans[2]}.Intersect(whole)
		if !o.includes(uint64(c.disk.ID) + e.Off/spans[2]) {
			continue
		}
		if c.at = e.Off; !entries[i].empty() {
			err = r.eachData(r.ctx, c.disk, e, func(off uint64, data []byte) error {
				if o.Pace != nil {
					if err := o.Pace(len(data)); err != nil {
						return err
					}
				}
				return c.data(off, data)
			})
		}
		if err == nil {
			err = c.zerosUntil(e.End())
		}
	}
	return err
}

func (r *Reader) verifyLocks(o VerifyOptions) error {
	b, m := r.store.a.bucket, r.point.manifest
	if !m.Until.After(time.Now()) {
		return nil
	}
	checks, ctx := errgroup.WithContext(r.ctx)
	checks.SetLimit(parallelRequests)
	check := func(v object) {
		checks.Go(func() error {
			until, err := b.lockedUntil(ctx, v)
			if errors.Is(err, errMissing) || err == nil && until.Before(m.Until) { // A copied bucket has other versions.
				err = damaged("%s is not locked until %s", v.Name, m.Until.Format(time.RFC3339))
			}
			return err
		})
	}
	check(m.object)
	for _, p := range m.Pages {
		check(p.object)
	}
	err := r.store.eachPack(ctx, func(p pack) error {
		if o.includes(uint64(p.Number)) {
			check(p.object)
		}
		return nil
	})
	return cmp.Or(checks.Wait(), err)
}

// A comparison checks an archived disk against its source, in ascending order. Without a source, it
// accepts everything.
type comparison struct {
	source  Source
	disk    redoubt.Disk
	at      uint64 // the offset that is compared next
	holeEnd uint64 // the source has no data from at to here
	checked uint64 // bytes of archived data
}

// data compares archived data, and the hole before it.
func (c *comparison) data(off uint64, archived []byte) error {
	c.checked += uint64(len(archived))
	if err := c.zerosUntil(off); err != nil || c.source == nil {
		return err
	}
	return c.compare(off, archived)
}

func (c *comparison) zerosUntil(end uint64) error {
	for c.source != nil && max(c.at, c.holeEnd) < end {
		e, ok, err := c.source.NextData(c.disk.ID, c.at)
		if err != nil {
			return sourceError(err)
		}
		if c.holeEnd = e.Off; !ok {
			c.holeEnd = c.disk.Size
		}
		if c.holeEnd >= end {
			return nil
		}
		if err := c.compare(e.Off, make([]byte, min(e.Len, end-e.Off, window))); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) compare(off uint64, archived []byte) error {
	original := make([]byte, len(archived))
	if err := c.source.ReadAt(c.disk.ID, original, off); err != nil {
		return sourceError(err)
	}
	if c.at = off + uint64(len(archived)); !bytes.Equal(original, archived) {
		return damaged("disk %s differs from the site's copy between the offsets %d and %d", c.disk.Name, off, c.at)
	}
	return nil
}

// sourceError keeps damage at the site from being taken for damage in the archive.
func sourceError(err error) error {
	return fmt.Errorf("cannot read the point at the site: %v: %w", err, redoubt.ErrUnavailable)
}

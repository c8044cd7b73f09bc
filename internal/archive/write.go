package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// checkpointLock is how long an interrupted upload can surely be resumed.
const checkpointLock = 7 * 24 * time.Hour

// A Source is the disks of a recovery point, such as a view.View.
type Source interface {
	Disks() []redoubt.Disk
	// NextData returns the next extent at or after from that may hold anything but zeros.
	NextData(d redoubt.DiskID, from uint64) (e redoubt.Extent, ok bool, err error)
	ReadAt(d redoubt.DiskID, p []byte, off uint64) error
	// Fingerprint is equal for two points only if the range has the same content in both.
	Fingerprint(d redoubt.DiskID, e redoubt.Extent) ([sha256.Size]byte, error)
}

// A Request describes a point to be archived.
type Request struct {
	Description
	Source     Source
	Recipient  secret.Recipient            // of the site's recovery key
	Until      time.Time                   // the end of the point's lock
	Generation time.Duration               // how much longer its data may be locked, to save later extensions
	Full       bool                        // share nothing with earlier points, for example because they are damaged
	Progress   func(read, uploaded uint64) // may be nil

	checkpointBytes uint64 // uploaded between two checkpoints; 1 GiB by default
}

// A writer uploads one point.
type writer struct {
	Request
	packer
	parent   *manifest // empty if nothing is shared
	sequence uint64
	roots    map[redoubt.DiskID]ref
	sparse   map[uint32]bool // packs that the point must not use
	index    blockIndex

	disk         redoubt.Disk
	path         [rootLevel + 1]frame // the nodes that are being updated
	buffer       []byte
	read, stored uint64 // bytes read from the source, and those that were new
	checkpointed uint64 // bytes uploaded at the last checkpoint
}

// Write archives a point. It uploads only what differs from the group's newest manifest, which may
// be a checkpoint of an interrupted upload.
func (a *Archive) Write(ctx context.Context, r Request) (Point, error) {
	p, err := a.write(ctx, r)
	if err != nil {
		return Point{}, &redoubt.Error{Op: "archive recovery point " + r.Position.String() + " of", Object: string(r.Group), Err: err}
	}
	return p, nil
}

func (a *Archive) write(ctx context.Context, r Request) (Point, error) {
	if err := r.validate(); err != nil {
		return Point{}, err
	}
	r.Until = wholeSecond(r.Until)
	parent, sequence, err := a.newestManifest(ctx, r.Group)
	if err != nil {
		return Point{}, err
	}
	if err := a.bucket.checkClock(); err != nil {
		return Point{}, err
	}
	w := &writer{Request: r, parent: parent, sequence: sequence}
	if !r.Full && len(parent.Pages) > 0 {
		if p, err := w.run(ctx, a); !errors.Is(err, errDamaged) {
			return p, err
		}
		// The parent is damaged, or has expired and was collected.
	}
	w = &writer{Request: r, parent: &manifest{}, sequence: w.sequence}
	return w.run(ctx, a)
}

func (r Request) validate() error {
	err := redoubt.ValidName("group", string(r.Group))
	for _, d := range r.Source.Disks() {
		if err = cmp.Or(err, redoubt.ValidName("disk", d.Name)); d.Size > spans[rootLevel+1] {
			return fmt.Errorf("disk %s is larger than 32 TiB: %w", d.Name, redoubt.ErrInvalid)
		}
	}
	if !r.Until.After(time.Now()) || r.Generation < 0 {
		return fmt.Errorf("the lock would end in the past: %w", redoubt.ErrInvalid)
	}
	return err
}

func (w *writer) run(ctx context.Context, a *Archive) (_ Point, err error) {
	w.packer = packer{a: a, prefix: a.groupPackPrefix(w.Group), until: wholeSecond(w.Until.Add(w.Generation)), table: a.newStore(w.parent.Pages, 16<<20), next: w.parent.NextPack}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	w.uploads.SetLimit(parallelUploads)
	defer func() {
		if err != nil && w.ctx.Err() != nil {
			err = context.Cause(w.ctx) // a failed upload, rather than the cancellation that followed
		}
		w.fail(context.Canceled)
		_ = w.uploads.Wait() // they are still running only after another error
	}()
	// A renewal uploads the blocks of lost packs again, like those of sparse ones, and drops the packs from the table.
	audit := a.newAudit(w.Group)
	state, err := audit.table(w.ctx, w.table)
	if err != nil {
		return Point{}, err
	}
	w.sparse = audit.unusable
	renew := state != objectIntact || len(w.parent.Pages) > 0 && w.parent.Locked.Before(w.Until)
	if renew {
		if err := w.findSparse(); err != nil {
			return Point{}, err
		}
	} else {
		w.until = w.lockedUntil()
	}
	if err := a.storeKey(ctx, w.Recipient, w.until); err != nil {
		return Point{}, err
	}
	w.roots, w.buffer = map[redoubt.DiskID]ref{}, make([]byte, spans[1])
	for _, d := range w.Source.Disks() {
		w.roots[d.ID] = w.parent.Roots[d.ID]
	}
	for _, w.disk = range w.Source.Disks() {
		old, err := w.table.nodes(w.ctx, rootLevel, w.roots[w.disk.ID])
		if err != nil {
			return Point{}, err
		}
		if w.roots[w.disk.ID], err = w.update(rootLevel, old[0], 0); err != nil {
			return Point{}, err
		}
	}
	if err := w.flush(); err != nil {
		return Point{}, err
	}
	if renew {
		if err := w.renew(); err != nil {
			return Point{}, err
		}
	}
	if state, err := a.newAudit(w.Group).table(w.ctx, w.table); state != objectIntact {
		return Point{}, cmp.Or(err, damaged("the server has lost or altered an object during the upload"))
	}
	m := w.manifest(w.until)
	err = a.putManifest(w.ctx, a.pointPrefix(w.Group), m)
	return m.Point, err
}

// lockedUntil returns how long both the parent's packs and the new ones are locked without a renewal.
func (w *writer) lockedUntil() time.Time {
	if len(w.parent.Pages) > 0 && w.parent.Locked.Before(w.until) {
		return w.parent.Locked
	}
	return w.until
}

func (w *writer) manifest(locked time.Time) *manifest {
	w.sequence++
	return &manifest{Point: Point{Description: w.Description, Until: w.Until, Disks: w.Source.Disks(), Uploaded: w.uploaded.Load()},
		Sequence: w.sequence, Locked: locked, Roots: maps.Clone(w.roots), Pages: w.table.pages, NextPack: w.next}
}

// checkpoint writes a manifest if enough was uploaded since the last one. Its trees mix new
// and old ranges, each with its own fingerprint, so any later point can start from them. level is
// that of the lowest node that is being updated, and must be too high to have a fingerprint.
func (w *writer) checkpoint(level int) error {
	if w.uploaded.Load()-w.checkpointed < cmp.Or(w.checkpointBytes, 1<<30) {
		return nil
	}
	child := w.storeNode(w.path[level].old, w.path[level].entries)
	for _, f := range w.path[level+1:] {
		f.entries[f.slot] = entry{ref: child}
		child = w.storeNode(f.old, f.entries)
	}
	w.roots[w.disk.ID] = child
	if err := w.flush(); err != nil {
		return err
	}
	w.checkpointed = w.uploaded.Load()
	m := w.manifest(w.lockedUntil())
	if limit := wholeSecond(time.Now().Add(checkpointLock)); limit.Before(m.Until) {
		m.Until = limit
	}
	return w.a.putManifest(w.ctx, w.a.checkpointPrefix(w.Group), m)
}

package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Comparisons is what a compare.Server asks for reverse replication: the disks that
// are to follow the secondary.
func (h *Host) Comparisons() compare.Store { return followers{h} }

type followers struct{ h *Host }

// OpenImage opens the disks of a group that this host does not write, as they
// are and will be, for the master target that does.
func (f followers) OpenImage(ctx context.Context, peer pki.Identity, a compare.Ask) (compare.Image, error) {
	deny := func(err error, hint string) (compare.Image, error) {
		return nil, &redoubt.Error{Op: "compare group", Object: string(a.Group), Err: err, Hint: hint}
	}
	if peer.Role != pki.RoleTarget {
		return deny(redoubt.ErrDenied, "only a node of the secondary site may compare a protected host's disks")
	}
	if err := f.h.Belongs(ctx, peer.Name); err != nil {
		return nil, err
	}
	g, err := f.h.Group(a.Group)
	if err != nil {
		return nil, err
	}
	if a.UUID != g.authority.uuid() {
		return deny(fmt.Errorf("the group has a different UUID on the protected host: %w", redoubt.ErrInvalid), "")
	}
	if g.authority.Role().Mode == ModeWriter {
		return deny(redoubt.ErrState, "the group is in use on the protected host, so the secondary site cannot start a comparison of its disks; run redoubt verify on the host")
	}
	at := g.journal.Head()
	// A proof is about the images, so they must have taken what the journal has.
	if a.Stored && a.Slot == 0 {
		if err := errors.Join(g.verify.inspect(), g.imagesInPlace(), g.disks.Drain(ctx), g.kind.recheckStorage(ctx)); err != nil {
			return nil, err
		}
		if err := g.repairSurplus(); err != nil {
			return nil, err
		}
	}
	// Err also waits until the record at the head is visible to reads.
	if err := g.disks.Err(); err != nil {
		return nil, err
	}
	return liveImage{g, at, g.verify.beginProof()}, nil
}

// imagesInPlace returns an error while an image has a problem that no comparison would show.
func (g *Group) imagesInPlace() error {
	if problems := g.ImageProblems(); len(problems) > 0 {
		p := problems[0]
		return &redoubt.Error{Op: "verify the disks of group", Object: string(g.cfg.Name), Err: fmt.Errorf("%s: %w", p.Text, redoubt.ErrFailed), Hint: p.Hint}
	}
	return nil
}

// Note takes the news that production has found the disks equal to itself, or has found itself damaged.
// The disks may have copied that damage, which only a comparison with the stored history shows.
func (f followers) Note(_ context.Context, _ pki.Identity, id redoubt.GroupID, r compare.Record) error {
	g, err := f.h.Group(id)
	if err != nil {
		return err
	}
	if differs(&r) {
		return g.verify.owe()
	}
	return g.verify.recheck()
}

// liveImage is the disks as they are when they are read: at the position at, or later.
type liveImage struct {
	g      *Group
	at     redoubt.Position
	proven func() error
}

// FoundEqual is called if production has found no difference.
func (i liveImage) FoundEqual() error { return i.proven() }

func (i liveImage) Position() redoubt.Position { return i.at }
func (i liveImage) Disks() []redoubt.Disk      { return i.g.authority.identity().Disks }
func (i liveImage) Close() error               { return nil }

// Digests returns the stored sums that are not in doubt.
func (i liveImage) Digests() compare.Digests { return i.g.verify.trustedDigests() }

// NextData asks the disk.
func (i liveImage) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e, ok := i.g.disks.NextData(d, from)
	return e, ok, nil
}

// Read reads the disk past the page cache.
func (i liveImage) Read(_ context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	return i.g.disks.ReadUncached(d, p, off)
}

// Save implements compare.Saver.
func (i liveImage) Save(ctx context.Context, extents []compare.DiskExtent) (string, error) {
	return i.g.branches.saveDiffering(ctx, i.g.journal.Head(), extents)
}

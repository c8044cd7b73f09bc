package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Tail is the writes of an old primary that are not in the history. They lie on
// top of one of its points.
type Tail struct {
	ID    string
	After redoubt.Position // the point
	Head  redoubt.LSN      // of the last write
	Base  ship.Fingerprint // of the point when the writes were saved; zero if unknown
	// HostDisks has the names of the old primary's disks by their numbers. It is empty if they are unknown.
	HostDisks map[uint32]string
	// Read calls fn with all writes behind After, in order.
	Read func(ctx context.Context, fn func([]redoubt.Write) error) error
}

// branches opens the writes that a failover left behind as test failovers.
type branches struct {
	*node
	points *pointChecks
	tests  *testFailovers
}

// TestBranch is Test of the disks as the old primary had them: a point of the
// history, and the tail on top of it.
func (br *branches) TestBranch(ctx context.Context, id redoubt.GroupID, tail Tail, hydrate bool) (*Instance, error) {
	g, err := br.group(ctx, id)
	if err != nil {
		return nil, err
	}
	point, when, err := br.BranchBase(ctx, g, tail)
	if err != nil {
		return nil, err
	}
	spec := br.specAt(g, point, when, Spec{Kind: KindTest, Hydrate: hydrate, Branch: tail.ID, Filling: true, HostDisks: tail.HostDisks})
	in, err := br.openBranch(ctx, spec, tail)
	if !errors.Is(err, redoubt.ErrOutOfRange) {
		return in, err
	}
	// A disk has grown within the tail. That is rare, so only now is the tail read for the sizes.
	spec.Disks = slices.Clone(spec.Disks)
	err = tail.Read(ctx, func(ws []redoubt.Write) error {
		for _, w := range ws {
			if i := slices.IndexFunc(spec.Disks, func(d redoubt.Disk) bool { return d.ID == w.Disk }); i >= 0 {
				spec.Disks[i].Size = max(spec.Disks[i].Size, w.Extent.End())
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return br.openBranch(ctx, spec, tail)
}

// BranchBase returns the recovery point on which a branch is opened, and its time.
func (br *branches) BranchBase(ctx context.Context, g catalog.Group, tail Tail) (redoubt.Position, time.Time, error) {
	point, when, err := br.o.Store.History().Resolve(ctx, g.ID, timeline.PointSpec{Position: br.baseOf(&g, tail)})
	if err == nil {
		return point, when, br.checkBase(ctx, &g, tail, point)
	}
	hint := redoubt.Hint(err)
	if errors.Is(err, redoubt.ErrNotFound) {
		hint = missingBaseHint(g.ID, tail.ID)
	}
	return point, when, &redoubt.Error{Op: "open branch", Object: string(g.ID) + "/" + tail.ID, Err: fmt.Errorf("the branch starts at recovery point %s, which cannot be opened: %w", tail.After, err), Hint: hint}
}

func missingBaseHint(id redoubt.GroupID, branch string) string {
	return fmt.Sprintf("the branch can only be opened at a secondary site that has that recovery point; to save the blocks that it changed, "+
		"run this on the host or node that keeps it: redoubt export --to FILE %s/DISK --branch %s --changes-only", id, branch)
}

// baseOf returns the point under a tail. A cancelled failover carries unreplicated records into a new
// epoch, but the host's journal keeps their old one. The branch's ID has the host's last epoch.
func (br *branches) baseOf(g *catalog.Group, tail Tail) redoubt.Position {
	stored, _ := br.o.Node.Catalog().Head(g.ID, tail.After.Epoch)
	id := branchid.Parse(tail.ID)
	if !id.AtHost() || tail.After.LSN <= stored {
		return tail.After
	}
	for f, ok := g.Lineage.Find(id.Epoch); ok && f.Epoch > tail.After.Epoch; f, ok = g.Lineage.Find(f.Parent) {
		if f.At < tail.After.LSN {
			return redoubt.Position{Epoch: f.Epoch, LSN: tail.After.LSN}
		}
	}
	return tail.After
}

// checkBase refuses a point that has the position of the tail's, but belongs to another history.
func (br *branches) checkBase(ctx context.Context, g *catalog.Group, tail Tail, point redoubt.Position) error {
	if replaced, err := br.points.pointReplaced(ctx, g, point, tail.Base); !replaced {
		return err
	}
	return &redoubt.Error{Op: "open branch", Object: string(g.ID) + "/" + tail.ID,
		Err:  fmt.Errorf("the branch starts at recovery point %s, which no longer exists; different writes have since been stored at that position: %w", tail.After, redoubt.ErrNotFound),
		Hint: missingBaseHint(g.ID, tail.ID)}
}

// openBranch opens the spec's point and writes the tail over it.
func (br *branches) openBranch(ctx context.Context, spec Spec, tail Tail) (*Instance, error) {
	return br.tests.openTest(ctx, &spec, func(in *Instance) error {
		if err := tail.Read(ctx, func(ws []redoubt.Write) error { return in.disks.Replicate(spec.Epoch, onDisks(ws, spec.Disks)) }); err != nil {
			return err
		}
		head, want := in.journal.Head().LSN, max(tail.Head, spec.Point.LSN)
		if grown := head > want && branchid.Parse(tail.ID).Relayed(); head != want && !grown {
			return &redoubt.Error{Op: "open branch", Object: string(spec.Group) + "/" + tail.ID, Err: fmt.Errorf("the writes of the branch end at LSN %d instead of %d: %w", head, tail.Head, redoubt.ErrGap)}
		}
		if err := in.journal.Sync(ctx, in.journal.Head().LSN); err != nil {
			return err
		}
		in.Filling = false
		return writeSpec(in.dir, in.Spec)
	})
}

// onDisks lets what the tail says of other disks than the point has change
// nothing: they joined after it, and only the old primary has them whole.
func onDisks(ws []redoubt.Write, disks []redoubt.Disk) []redoubt.Write {
	for i := range ws {
		w := &ws[i]
		if w.Disk != 0 && !slices.ContainsFunc(disks, func(d redoubt.Disk) bool { return d.ID == w.Disk }) {
			*w = redoubt.Write{LSN: w.LSN, Time: w.Time, Kind: redoubt.KindBaseline}
		}
	}
	return ws
}

// EachData calls fn for everything of a disk that may hold anything but zeros,
// in order, at most 1 MiB at a time. data is valid during the call only.
func (in *Instance) EachData(ctx context.Context, disk string, fn func(off uint64, data []byte) error) error {
	v, ok := in.disks.Volume(disk)
	if !ok {
		return &redoubt.Error{Op: "read export", Object: in.ID + "/" + disk, Err: redoubt.ErrNotFound}
	}
	buf := make([]byte, 1<<20)
	for off := uint64(0); ; {
		e, more := v.NextData(off)
		if !more || ctx.Err() != nil {
			return ctx.Err()
		}
		b := buf[:min(e.Len, uint64(len(buf)))]
		if err := v.ReadAt(b, e.Off); err != nil {
			return err
		}
		if err := fn(e.Off, b); err != nil {
			return err
		}
		off = e.Off + uint64(len(b))
	}
}

// ReadDisk fills p from one of the disks. The range need not be aligned.
func (in *Instance) ReadDisk(id redoubt.DiskID, p []byte, off uint64) error {
	for _, d := range in.Disks {
		if v, ok := in.disks.Volume(d.Name); ok && d.ID == id {
			return v.ReadAt(p, off)
		}
	}
	return &redoubt.Error{Op: "read export", Object: in.ID + "/" + id.String(), Err: redoubt.ErrNotFound}
}

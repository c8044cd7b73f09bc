package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/branchid"
	"github.com/redoubt-dr/redoubt/internal/branchpin"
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

// TestBranch is Test of the disks as the old primary had them: a point of the
// history, and the tail on top of it.
func (m *Manager) TestBranch(ctx context.Context, id redoubt.GroupID, tail Tail, hydrate bool) (*Instance, error) {
	g, err := m.group(ctx, id)
	if err != nil {
		return nil, err
	}
	point, when, err := m.BranchBase(ctx, g, tail)
	if err != nil {
		return nil, err
	}
	spec := Spec{
		Version: specVersion, Kind: KindTest, Group: id, UUID: g.UUID, Disks: m.o.Node.Catalog().DisksAt(id, point), Branch: tail.ID, Filling: true,
		Point: point, Epoch: point.Epoch, Time: when, Created: m.o.Now(), Hydrate: hydrate || m.o.Hydrate == HydrateAll, HostDisks: tail.HostDisks,
	}
	in, err := m.openBranch(ctx, spec, tail)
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
	return m.openBranch(ctx, spec, tail)
}

// BranchBase returns the recovery point on which a branch is opened, and its time.
func (m *Manager) BranchBase(ctx context.Context, g catalog.Group, tail Tail) (redoubt.Position, time.Time, error) {
	point, when, err := m.o.Store.History().Resolve(ctx, g.ID, timeline.PointSpec{Position: m.baseOf(&g, tail)})
	if err == nil {
		return point, when, m.checkBase(ctx, &g, tail, point)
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
func (m *Manager) baseOf(g *catalog.Group, tail Tail) redoubt.Position {
	stored, _ := m.o.Node.Catalog().Head(g.ID, tail.After.Epoch)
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
func (m *Manager) checkBase(ctx context.Context, g *catalog.Group, tail Tail, point redoubt.Position) error {
	if replaced, err := m.pointReplaced(ctx, g, point, tail.Base); !replaced {
		return err
	}
	return &redoubt.Error{Op: "open branch", Object: string(g.ID) + "/" + tail.ID,
		Err:  fmt.Errorf("the branch starts at recovery point %s, which no longer exists; different writes have since been stored at that position: %w", tail.After, redoubt.ErrNotFound),
		Hint: missingBaseHint(g.ID, tail.ID)}
}

// openBranch opens the spec's point and writes the tail over it.
func (m *Manager) openBranch(ctx context.Context, spec Spec, tail Tail) (*Instance, error) {
	return m.openTest(ctx, &spec, func(in *Instance) error {
		if err := tail.Read(ctx, func(ws []redoubt.Write) error { return in.disks.Replicate(spec.Epoch, onDisks(ws, spec.Disks)) }); err != nil {
			return err
		}
		if head := in.journal.Head().LSN; head != max(tail.Head, spec.Point.LSN) {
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

// openTest makes a test failover of the spec, which gets its ID here. fill, if
// not nil, brings it up to date before anybody else knows it.
func (m *Manager) openTest(ctx context.Context, spec *Spec, fill func(*Instance) error) (*Instance, error) {
	if err := m.reserve(spec); err != nil {
		return nil, err
	}
	dir := m.dir(*spec)
	if err := m.pin(ctx, spec); err != nil {
		return nil, errors.Join(err, m.drop(dir, *spec)) // it may be pinned all the same
	}
	in, err := m.open(ctx, *spec, dir)
	if err == nil && fill != nil {
		if err = fill(in); err != nil {
			err = errors.Join(err, in.close())
		}
	}
	if err != nil {
		return nil, errors.Join(err, m.drop(dir, *spec))
	}
	m.mu.Lock()
	m.tests[spec.ID] = in
	m.mu.Unlock()
	m.o.Logger.Info("test failover started", "group", string(spec.Group), "export", spec.ID, "point", spec.Point.String(), "branch", spec.Branch)
	return in, nil
}

// pinBranch keeps the point that an orphan tail begins at, so that the tail can
// be opened for as long as the source keeps it.
func (m *Manager) pinBranch(ctx context.Context, id redoubt.GroupID, name string, at redoubt.Position) error {
	return m.setPin(ctx, catalog.SetPin{Group: id, Pin: catalog.Pin{Name: name, Kind: catalog.PinOperator, Position: at, Time: m.o.Now().UnixNano(), By: string(m.o.ID)}})
}

// UnpinBranch ends that, when the branch has been dropped.
func (m *Manager) UnpinBranch(ctx context.Context, id redoubt.GroupID, branch string) error {
	names := branchpin.Names(branch)
	return errors.Join(m.removePin(ctx, id, names[0]), m.removePin(ctx, id, names[1]))
}

func branchPin(branch string) string { return branchpin.Names(branch)[0] }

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

package snapshot

// This file decides whether a bitmap holds every change since its cut.
//
// A bitmap records the writes to one image. In a qcow2 image it is persistent: QEMU stores it when it
// closes the image, QEMU's tools keep it up to date, and it is missing or inconsistent after a crash.
// libvirt gives a new overlay an empty bitmap of the same name, and merges the two in a commit or a pull.
// A disk can still change without a write, so a valid bitmap is trusted only in these cases:
//
//  1. The same QEMU has the same image on top, and only images of the cut below it.
//  2. The same QEMU has other images on top, after an external snapshot or a commit. The bitmaps of the
//     new images count together with that of the first old one. The disk must have its old size,
//     because libvirt cannot merge bitmaps of different sizes.
//  3. The image has been closed since. It is the same file, and its backing files are unmodified. It
//     has not been reverted to an internal snapshot, because QEMU refuses that while it has a bitmap.
//
// In cases 2 and 3 the bitmap has been stored, so an administrator can bring back an older copy of it
// together with its image. The ranges that were read from it are therefore kept in a file, and
// reported again for as long as that bitmap is used. The image may also have been shrunk and enlarged
// again, so the zeros at its end count as changed (tail.go).

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// changes says where QEMU has the changes of a disk since a cut.
type changes struct {
	*bitmap
	stored bool     // case 2 or 3
	nodes  []string // that have a part of the bitmap
}

// describe returns the ID, without Bitmap, that a cut of the running domain would have.
func (m *Machine) describe(ctx context.Context, d *domain) (cutID, error) {
	var cpus []struct {
		Thread int `json:"thread-id"` // libvirt's IDs repeat after its restart, and d.pid may be unknown
	}
	err := m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) error { return s.QMP("query-cpus-fast", nil, &cpus) })
	id := cutID{Run: fmt.Sprintf("%s %d %v", sysfs.BootID(), d.run, cpus[:min(1, len(cpus))]), Disks: map[string]diskAtCut{}}
	for name, k := range d.disks {
		disk := diskAtCut{Layers: layersOf(k)}
		for i, index := range disk.Layers[1:] {
			above, below := d.nodes.layer(disk.Layers[i]), d.nodes.layer(index)
			disk.Hides = disk.Hides || above == nil || below == nil || above.Image.Size < below.Image.Size
		}
		if top := d.nodes.top(k); top != nil && top.storesBitmaps() {
			disk.Chain = m.chainID(ctx, d, k)
		}
		id.Disks[name] = disk
	}
	return id, err
}

// chainID returns "" unless each layer of the running domain's disk is one local file or device.
func (m *Machine) chainID(ctx context.Context, d *domain, k libvirtxml.DomainDisk) string {
	var paths []string
	for i, index := range layersOf(k) {
		if paths = append(paths, d.nodes.files(index)...); len(paths) != i+1 {
			return ""
		}
	}
	return m.storage.ChainID(ctx, paths)
}

// TracksWhileOff reports whether the VM is running, and the changes of the disks will still be known
// after a clean shutdown. It may be called during a cut.
func (m *Machine) TracksWhileOff(ctx context.Context, disks []string) bool {
	d, err := m.inspect(ctx, disks)
	if err != nil || d.activity == libvirt.Inactive {
		return false
	}
	now, err := m.describe(ctx, d)
	return err == nil && !slices.ContainsFunc(disks, func(name string) bool { return now.Disks[name].Chain == "" })
}

// findChanges returns the changes of the running domain's disk between two cuts, or nil if they are
// not known.
func (m *Machine) findChanges(ctx context.Context, d *domain, name string, since, now cutID) *changes {
	k, before, layers := d.disks[name], since.Disks[name], now.Disks[name].Layers
	top := d.nodes.top(k)
	c := &changes{bitmap: top.tracking(since.Bitmap), nodes: []string{top.Name}}
	if c.bitmap == nil {
		return nil
	}
	count, size := parseBitmapName(c.Name, since.Bitmap)
	if !c.Persistent && count == len(layers) {
		return c // such a bitmap vanishes with its node
	}
	isOld := func(index uint) bool { return slices.Contains(before.Layers, index) }
	first := slices.IndexFunc(layers, isOld)
	if since.Run != now.Run || first < 0 {
		if c.stored = true; before.Chain == "" || before.Chain != m.chainID(ctx, d, k) {
			return nil
		}
		return c
	}
	hasOtherBase := slices.ContainsFunc(layers[first:], func(index uint) bool { return !isOld(index) })
	if uncovers := before.Hides && len(layers[first:]) < len(before.Layers); uncovers || hasOtherBase {
		return nil
	}
	if c.stored = layers[0] != before.Layers[0]; c.stored && size != top.Image.Size {
		return nil
	}
	for _, index := range layers[1 : first+1] {
		c.nodes = append(c.nodes, nodeName(index, "format"))
	}
	return c
}

// unchangedRunning also returns false if the images are not those of the cut, so that a new cut describes them.
func (m *Machine) unchangedRunning(ctx context.Context, d *domain, since cutID) bool {
	now, err := m.describe(ctx, d)
	for name, k := range d.disks {
		top := d.nodes.top(k)
		if top == nil || !trackable(k) || now.Disks[name].Chain != since.Disks[name].Chain {
			return false
		}
		c := m.findChanges(ctx, d, name, since, now)
		if c == nil || c.stored || c.Count > 0 {
			return false
		}
		if _, size := parseBitmapName(c.Name, since.Bitmap); size != top.Image.Size || top.blocksReverts() {
			return false
		}
	}
	return err == nil
}

// checkImagesLoaded returns ErrBusy for a VM that has arrived paused and has not run since. QEMU 7.2
// has then not loaded its bitmaps, and reads through tables from before the end of the migration.
func (m *Machine) checkImagesLoaded(ctx context.Context) error {
	return m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) error {
		type device struct {
			Stats struct {
				Idle *int64 `json:"idle_time_ns"` // missing before the first request
			}
		}
		var guest, migration struct{ Status string }
		var devices []device
		if err := s.QMP("query-status", nil, &guest); err != nil || guest.Status != "paused" {
			return err
		}
		if err := errors.Join(s.QMP("query-migrate", nil, &migration), s.QMP("query-blockstats", nil, &devices)); err != nil {
			return err
		}
		if hasRun := slices.ContainsFunc(devices, func(d device) bool { return d.Stats.Idle != nil }); migration.Status == "completed" && !hasRun {
			return busy("it has not been resumed since it was migrated or restored")
		}
		return nil
	})
}

// withGrowth adds to the ranges of a cut's bitmap the part by which its disk has grown.
func withGrowth(ranges []redoubt.Extent, bitmap string, since cutID, size uint64) []redoubt.Extent {
	if _, old := parseBitmapName(bitmap, since.Bitmap); old < size {
		return extents.Union(append(ranges, redoubt.Extent{Off: old, Len: size - old}))
	}
	return ranges
}

var rangesFormat = jsonfile.Format{Name: "redoubt-ranges", Version: 1}

func (m *vmBase) rangesName(disk string) string { return fmt.Sprintf("%s-%s.ranges", m.o.UUID, disk) }

// withEarlierRanges returns the ranges of a stored bitmap together with those that it had whenever
// it was read before. It returns false if those are not known, or the result cannot be kept.
func (m *vmBase) withEarlierRanges(ranges []redoubt.Extent, disk string, since cutID) ([]redoubt.Extent, bool) {
	var kept struct {
		Bitmap string           `json:"bitmap"`
		Ranges []redoubt.Extent `json:"ranges"`
	}
	path := filepath.Join(m.o.ScratchDir, m.rangesName(disk))
	if err := rangesFormat.Read(vfs.OS, path, &kept); err != nil || kept.Bitmap != since.Bitmap {
		if wasRead := since.Disks[disk].Stamp != ""; wasRead {
			return nil, false
		}
		kept.Ranges = nil
	}
	kept.Bitmap, kept.Ranges = since.Bitmap, extents.Union(append(kept.Ranges, ranges...))
	if err := errors.Join(vm.MakePassable(m.o.ScratchDir), rangesFormat.Write(vfs.OS, path, kept)); err != nil {
		m.o.Logger.Warn("cannot keep the list of changed blocks, so the disk will be compared", "disk", disk, "err", err)
		return nil, false
	}
	return kept.Ranges, true
}

func (m *Machine) removeRanges() (err error) {
	for _, path := range filesIn(m.o.ScratchDir, m.rangesName("*")) {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

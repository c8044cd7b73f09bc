package reboot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
)

const (
	// diskEdge, at each end of a disk, has the partition table and the boot loader, and is always compared.
	diskEdge   = 1 << 20
	lvmTimeout = 3 * time.Second
	// maxGroups limits the scattered headers of a file system, because a shutdown has 20 seconds to read them.
	maxGroups     = 8192
	parallelReads = 32
)

// piece is a range of a protected disk.
type piece struct {
	Disk string `json:"disk"` // its name in the group
	redoubt.Extent
}

// sample is the hash of some pieces.
type sample struct {
	Where []piece `json:"where"`
	Sum   string  `json:"sum,omitempty"`
}

// volume is a part of the disks that has not changed if its evidence has not.
type volume struct {
	Name     string  `json:"name"` // for messages
	Area     []piece `json:"area"`
	Evidence sample  `json:"evidence"`
	Log      *xfsLog `json:"log,omitempty"`
	// Superblock is the whole superblock of ext4, if Evidence lacks the fields that fsck changes.
	Superblock sample `json:"superblock,omitzero"`
	// AllGroups is set for every file system, except by version 0.5.0, whose evidence misses some changes.
	AllGroups bool `json:"all_groups,omitempty"`
	// Volatile is written while no tracker runs, without a change of the evidence.
	Volatile []piece `json:"volatile,omitempty"`
	// Sysfs is the directory that exists for as long as a file system is mounted in any namespace.
	Sysfs string `json:"sysfs,omitempty"`
}

// storage is the protected disks that are present, and the block devices on them.
type storage struct {
	hardware.System
	disks  []server.Disk
	mounts []sysfs.Mount
	// place is hardware.System.Locate, except in tests.
	place func(device string, e redoubt.Extent, found func(disk string, e redoubt.Extent) bool) bool
	// deadline, if set, is when readEach gives up on a volume with many groups.
	deadline time.Time
}

// findStorage returns the protected disks that are present, and whether that is all of them.
func findStorage(s hardware.System, protected, excluded []server.Disk) (_ storage, all bool, err error) {
	present, err := s.DisksWithoutReading(excluded)
	if err != nil {
		return storage{}, false, err
	}
	found, _, _ := hardware.Match(slices.Concat(protected, excluded), present)
	found = slices.DeleteFunc(found, func(d server.Disk) bool {
		return !slices.ContainsFunc(protected, func(p server.Disk) bool { return p.Name == d.Name })
	})
	mounts, err := sysfs.Mounts()
	return storage{System: s, disks: found, mounts: mounts, place: s.Locate}, len(found) == len(protected), err
}

// locate returns where the ranges of a block device are stored, or nil unless all are on protected disks.
func (s storage) locate(device string, ranges ...redoubt.Extent) (pieces []piece) {
	for _, e := range ranges {
		complete := s.place(device, e, func(disk string, e redoubt.Extent) bool {
			i := slices.IndexFunc(s.disks, func(d server.Disk) bool { return d.Device == disk })
			if i >= 0 {
				pieces = append(pieces, piece{s.disks[i].Name, e})
			}
			return i >= 0
		})
		if !complete {
			return nil
		}
	}
	return pieces
}

func (s storage) whole(device string) redoubt.Extent {
	return redoubt.Extent{Len: sectors(s.Block(device), "size")}
}

// sectors returns an attribute that counts sectors, in bytes.
func sectors(dev sysfs.Device, attribute string) (n uint64) {
	_, _ = fmt.Sscan(dev.Attribute(attribute), &n) // a device that is gone has no size
	return n * redoubt.SectorSize
}

// read reads ranges of a block device past the page cache.
func read(device string, ranges ...redoubt.Extent) (data []byte, err error) {
	f, err := rounds.OpenDirect(server.Disk{Device: device})
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for _, e := range ranges {
		blocks := extents.Widen([]redoubt.Extent{e}, server.BlockSize)[0]
		p := slab.FromPage(make([]byte, blocks.Len+slab.Page))[:blocks.Len]
		if n, err := f.ReadAt(p, int64(blocks.Off)); uint64(n) < e.End()-blocks.Off { // the device may end within a block
			return nil, err
		}
		data = append(data, p[e.Off-blocks.Off:][:e.Len]...)
	}
	return data, nil
}

// deviceNamed returns the kernel's name of a protected disk, or "" if it is missing.
func (s storage) deviceNamed(name string) string {
	if i := slices.IndexFunc(s.disks, func(d server.Disk) bool { return d.Name == name }); i >= 0 {
		return s.disks[i].Device
	}
	return ""
}

// readEach calls read for all items, several at a time. It returns nil if one cannot be read, or the
// deadline passes. The first batch is read even then, so an ordinary volume is not lost to a slow one.
func readEach[T any](deadline time.Time, items []T, read func(T) ([]byte, error)) [][]byte {
	var (
		data    = make([][]byte, len(items))
		failed  atomic.Bool
		readers sync.WaitGroup
	)
	for first := range min(parallelReads, len(items)) {
		readers.Go(func() {
			for i := first; i < len(items) && !failed.Load(); i += parallelReads {
				var err error
				if late := !deadline.IsZero() && time.Now().After(deadline); late && i >= parallelReads {
					failed.Store(true)
				} else if data[i], err = read(items[i]); err != nil {
					failed.Store(true)
				}
			}
		})
	}
	if readers.Wait(); failed.Load() {
		return nil
	}
	return data
}

// hash returns "" if there are no pieces, or one cannot be read.
func (s storage) hash(pieces []piece) string {
	all := readEach(s.deadline, pieces, func(p piece) ([]byte, error) { return read(s.deviceNamed(p.Disk), p.Extent) })
	if len(all) == 0 {
		return ""
	}
	sum := sha256.New() // a superblock contains its own CRC, which makes the CRC of the whole constant
	for _, data := range all {
		sum.Write(data)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

func (s storage) unchanged(x sample) bool { return x.Sum != "" && s.hash(x.Where) == x.Sum }

// deviceOf returns the kernel's name of a mount's block device.
func (s storage) deviceOf(m sysfs.Mount) string { return s.DeviceNumbered(m.Number) }

// mounted returns the device of the volume's file system if that is mounted, and reports whether
// it is read-only.
func (s storage) mounted(v volume) (device string, readOnly bool) {
	for _, m := range s.mounts {
		if device := s.deviceOf(m); device != "" && slices.Equal(s.locate(device, s.whole(device)), v.Area) {
			return device, isReadOnly(m)
		}
	}
	return "", false
}

func isReadOnly(m sysfs.Mount) bool { return slices.Contains(strings.Split(m.Options, ","), "ro") }

// flush writes the applications' last data to the protected disks. Other file systems may hang.
func (s storage) flush() {
	for _, m := range s.mounts {
		beneath := s.Beneath(cmp.Or(s.deviceOf(m), s.DeviceAt(m.Source)))
		if slices.ContainsFunc(s.disks, func(d server.Disk) bool { return slices.Contains(beneath, d.Device) }) {
			if f, err := os.Open(m.Point); err == nil {
				_, _ = unix.Syncfs(int(f.Fd())), f.Close() // the unmount tries again
			}
		}
	}
}

// topDevices returns the disks, partitions and volumes that have nothing on top of them.
func (s storage) topDevices() (names []string) {
	for _, d := range s.disks {
		disk := s.Block(d.Device)
		for _, dev := range append(disk.Above(), disk) {
			if dev.Above() == nil && !slices.Contains(names, dev.Name()) {
				names = append(names, dev.Name())
			}
		}
	}
	return names
}

// fileSystems returns a volume for each device that has ext4 or XFS. The mounts would not do, because a
// shutdown unmounts some file systems at its very start.
func (s storage) fileSystems(devices ...string) (volumes []volume) {
	const ext4Magic = 0x438
	for _, device := range devices {
		v := volume{Name: cmp.Or(s.Block(device).Attribute("dm/name"), device), Area: s.locate(device, s.whole(device)), AllGroups: true}
		if v.Area == nil {
			continue
		}
		switch super, err := read(device, redoubt.Extent{Len: server.BlockSize}); {
		case err != nil:
			continue
		case string(super[:4]) == "XFSB":
			v.Sysfs = "/sys/fs/xfs/" + device
			v.Evidence.Where, v.Log = s.describeXFS(device, super)
		case string(super[ext4Magic:][:2]) == "\x53\xef":
			v.Sysfs = "/sys/fs/ext4/" + device
			s.describeExt4(&v, device, super[ext4Superblock.Off:])
		default:
			continue
		}
		volumes = append(volumes, v)
	}
	return volumes
}

// unpartitioned returns a volume for each disk that has space outside its partitions.
func (s storage) unpartitioned() (volumes []volume) {
	for _, d := range s.disks {
		used := []redoubt.Extent{{Len: diskEdge}, {Off: d.Size - min(d.Size, diskEdge), Len: diskEdge}}
		for _, start := range s.Glob("/sys/block/" + d.Device + "/" + d.Device + "*/start") {
			partition := sysfs.Device(s.Path(strings.TrimSuffix(start, "/start")))
			used = append(used, redoubt.Extent{Off: sectors(partition, "start"), Len: sectors(partition, "size")})
		}
		// An extended partition has the size of its first table, and its further tables are not in the evidence.
		extended := slices.ContainsFunc(used, func(e redoubt.Extent) bool { return e.Len <= server.BlockSize })
		if partitioned := len(used) > 2; partitioned && !extended && s.Glob("/sys/block/"+d.Device+"/holders/*") == nil {
			volumes = append(volumes, volume{Name: "the unpartitioned space of " + d.Name,
				Area:     s.locate(d.Device, extents.Without(s.whole(d.Device), extents.Union(used))...),
				Evidence: sample{Where: s.locate(d.Device, redoubt.Extent{Len: 32 << 10})}})
		}
	}
	return volumes
}

// listSegments asks LVM, because the kernel does not know the logical volumes that are inactive. Without
// an answer, the free space is compared.
func listSegments() string {
	ctx, cancel := context.WithTimeout(context.Background(), lvmTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "lvm", "pvs", "--readonly", "--segments", "--noheadings", "--nosuffix", "--units", "b",
		"--options", "pv_name,pv_mda_used_count,pe_start,vg_extent_size,pvseg_start,pvseg_size,segtype")
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return string(out)
}

// freeExtents returns a volume for each free segment in the output of listSegments.
func (s storage) freeExtents(segments string) (volumes []volume) {
	for line := range strings.Lines(segments) {
		var path, kind string
		var metadataAreas, start, extentSize, first, count uint64
		if _, err := fmt.Sscan(line, &path, &metadataAreas, &start, &extentSize, &first, &count, &kind); err != nil || kind != "free" || metadataAreas == 0 {
			continue
		}
		device, name := s.DeviceAt(path), "the free space of "+path
		area := s.locate(device, redoubt.Extent{Off: start + first*extentSize, Len: count * extentSize})
		if last := len(volumes) - 1; last >= 0 && volumes[last].Name == name {
			volumes[last].Area = append(volumes[last].Area, area...)
		} else if area != nil {
			volumes = append(volumes, volume{Name: name, Area: area, Evidence: sample{Where: s.locate(device, redoubt.Extent{Len: start})}})
		}
	}
	return volumes
}

// takeEvidence returns the volumes that nothing can write to any more, with their evidence. It begins
// with the cheapest, because a volume that misses the deadline gets none.
func (s storage) takeEvidence(planned []volume) (volumes []volume) {
	byCost := func(a, b volume) int { return cmp.Compare(len(a.Evidence.Where), len(b.Evidence.Where)) }
	for _, v := range slices.SortedStableFunc(slices.Values(planned), byCost) {
		device, readOnly := s.mounted(v)
		if v.Sysfs != "" && s.Has(v.Sysfs) && !readOnly {
			continue
		}
		v.Evidence.Sum, v.Superblock.Sum = s.hash(v.Evidence.Where), s.hash(v.Superblock.Where)
		if v.Log != nil {
			v.Log = s.closeLog(*v.Log, device)
		}
		volumes = append(volumes, v)
	}
	return volumes
}

// check reports whether a volume is as it was at the shutdown, apart from the pieces that it returns.
// Only a file system that is mounted already can have been checked or mounted by the initramfs.
func (s storage) check(v volume) (changed []piece, ok bool) {
	if outdated := v.Sysfs != "" && !v.AllGroups; outdated || !s.unchanged(v.Evidence) {
		return nil, false
	}
	switch device, readOnly := s.mounted(v); {
	case v.Log == nil:
		return v.Volatile, v.Superblock.Where == nil || readOnly || s.unchanged(v.Superblock)
	case device == "":
		return nil, s.unchanged(v.Log.Window)
	default:
		changed = s.writtenByMounting(*v.Log, device)
		return changed, readOnly && changed != nil && s.unchanged(v.Log.Behind)
	}
}

package hardware

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// Swap returns the blocks that hold nothing but active swap space, by the device of their disk. It leaves
// out each header, swap files, and swap on anything but partitions, linear volumes and dm-crypt.
func (s System) Swap() (map[string][]redoubt.Extent, error) { return s.swap(s.segments) }

func (s System) swap(segments func(sysfs.Device) []segment) (map[string][]redoubt.Extent, error) {
	list, err := os.ReadFile(s.Path("/proc/swaps"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may be built without swap
		return nil, &redoubt.Error{Op: "list the swap space", Err: err}
	}
	blocks := map[string][]redoubt.Extent{}
	var descend func(dev sysfs.Device, from, to uint64)
	descend = func(dev sysfs.Device, from, to uint64) {
		switch {
		case from >= to || to > number(dev, "size")*redoubt.SectorSize:
		case dev.Whole() != dev:
			if start := number(dev, "start") * redoubt.SectorSize; start > 0 {
				descend(dev.Whole(), start+from, start+to)
			}
		case s.isBottom(dev):
			const partial = server.BlockSize - 1
			if from, to = (from+partial)&^partial, to&^partial; from < to {
				blocks[dev.Name()] = extents.Union(append(blocks[dev.Name()], redoubt.Extent{Off: from, Len: to - from}))
			}
		default:
			for _, g := range segments(dev) {
				if from, to := max(from, g.Off), min(to, g.End()); from < to {
					descend(s.resolve("/sys/dev/block/"+g.lower), from-g.Off+g.lowerOff, to-g.Off+g.lowerOff)
				}
			}
		}
	}
	header := uint64(os.Getpagesize())
	for line := range strings.Lines(string(list)) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == "partition" {
			kib, _ := strconv.ParseUint(f[2], 10, 64) // without the header
			descend(s.Block(s.DeviceAt(f[0])), header, header+kib<<10)
		}
	}
	return blocks, nil
}

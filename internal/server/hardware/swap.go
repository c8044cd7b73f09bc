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
	header := uint64(os.Getpagesize())
	for line := range strings.Lines(string(list)) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == "partition" {
			kib, _ := strconv.ParseUint(f[2], 10, 64) // without the header
			stack{System: s, segments: segments}.descend(s.Block(s.DeviceAt(f[0])), redoubt.Extent{Off: header, Len: kib << 10}, func(disk string, e redoubt.Extent) bool {
				if e = server.WholeBlocks(e); !e.Empty() {
					blocks[disk] = extents.Union(append(blocks[disk], e))
				}
				return true
			})
		}
	}
	return blocks, nil
}

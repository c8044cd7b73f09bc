package hardware

import (
	"encoding/binary"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// SwapWith is Swap for a device mapper with these tables, in the notation of dmsetup.
func (s System) SwapWith(tables map[string][]string) (map[string][]redoubt.Extent, error) {
	return s.swap(func(dev sysfs.Device) []segment {
		var answer []byte
		for _, line := range tables[dev.Name()] {
			var spec unix.DmTargetSpec
			f := strings.SplitN(line, " ", 4)
			_, _ = fmt.Sscan(line, &spec.Sector_start, &spec.Length)
			copy(spec.Target_type[:], f[2])
			parameters := f[3] + strings.Repeat("\x00", 8-len(f[3])%8)
			spec.Next = uint32(len(answer) + unix.SizeofDmTargetSpec + len(parameters))
			answer, _ = binary.Append(answer, binary.NativeEndian, spec)
			answer = append(answer, parameters...)
		}
		return parseTable(answer, uint32(len(tables[dev.Name()])))
	})
}

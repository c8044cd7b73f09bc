package hardware

import (
	"bytes"
	"encoding/binary"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// segment is a range of a mapped device that is stored in one piece on a lower device.
type segment struct {
	redoubt.Extent
	lower    string // MAJOR:MINOR
	lowerOff uint64
}

// segments returns the linear and encrypted ranges of a device, or none if the device mapper does not report them.
func (s System) segments(dev sysfs.Device) []segment {
	name := dev.Attribute("dm/name")
	if name == "" {
		return nil
	}
	control, err := os.Open(s.Path("/dev/mapper/control"))
	if err != nil {
		return nil
	}
	defer control.Close()
	var request struct {
		unix.DmIoctl
		table [16 << 10]byte
	}
	defer clear(request.table[:]) // the table of dm-crypt can contain its key
	request.DmIoctl = unix.DmIoctl{
		Version: [3]uint32{unix.DM_VERSION_MAJOR}, Flags: unix.DM_STATUS_TABLE_FLAG | unix.DM_SECURE_DATA_FLAG,
		Data_size: uint32(unsafe.Sizeof(request)), Data_start: unix.SizeofDmIoctl,
	}
	copy(request.Name[:], name)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), unix.DM_TABLE_STATUS, uintptr(unsafe.Pointer(&request)))
	if errno != 0 || request.Flags&(unix.DM_BUFFER_FULL_FLAG|unix.DM_SUSPEND_FLAG) != 0 {
		return nil
	}
	return parseTable(request.table[:], request.Target_count)
}

// parseTable decodes the answer to DM_TABLE_STATUS.
func parseTable(table []byte, targets uint32) (segments []segment) {
	deviceField := map[string]int{"linear": 0, "crypt": 3} // the offset follows it
	var spec unix.DmTargetSpec
	for range targets {
		rest := table[min(int(spec.Next), len(table)):]
		n, err := binary.Decode(rest, binary.NativeEndian, &spec)
		if err != nil {
			return nil
		}
		parameters, _, _ := bytes.Cut(rest[n:], []byte{0})
		fields := bytes.Fields(parameters)
		i, ok := deviceField[unix.ByteSliceToString(spec.Target_type[:])]
		if !ok || len(fields) < i+2 {
			continue
		}
		if sector, err := strconv.ParseUint(string(fields[i+1]), 10, 64); err == nil {
			e := redoubt.Extent{Off: spec.Sector_start * redoubt.SectorSize, Len: spec.Length * redoubt.SectorSize}
			segments = append(segments, segment{e, string(fields[i]), sector * redoubt.SectorSize})
		}
	}
	return segments
}

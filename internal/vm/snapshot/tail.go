package snapshot

import (
	"bytes"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

const (
	tailBlock = 4 << 10
	// maxTailZeros bounds the zeros that are read from an image that does not report them as holes.
	maxTailZeros = 16 << 20
	// tailParts is the number of parts of a disk whose data is listed separately, beginning with the last.
	tailParts = 64
)

// withZeroTail adds to the sorted ranges of a stored bitmap everything after the disk's last unchanged
// data. If an image is shrunk and enlarged again, its end turns into zeros, and the bitmap does not
// show that. Only zeros are added, so they cost little to send.
func withZeroTail(ranges []redoubt.Extent, disk capture.Reader) ([]redoubt.Extent, error) {
	end, err := endOfUnchangedData(ranges, disk)
	if err != nil || end == disk.Size() {
		return ranges, err
	}
	return extents.Union(append(ranges, redoubt.Extent{Off: end, Len: disk.Size() - end})), nil
}

// endOfUnchangedData searches backwards for a byte outside changed that is not zero, and returns the
// end of its sector. It has to read, because a small write allocates a whole cluster.
func endOfUnchangedData(changed []redoubt.Extent, disk capture.Reader) (uint64, error) {
	buffer, zeros := make([]byte, tailBlock), uint64(0)
	for _, part := range slices.Backward(partsWithData(disk)) {
		for _, data := range slices.Backward(dataIn(disk, part)) {
			for end := data.End(); end > data.Off; {
				i := sort.Search(len(changed), func(i int) bool { return changed[i].End() >= end })
				if i < len(changed) && changed[i].Off < end {
					end = changed[i].Off
					continue
				}
				off := max(data.Off, (end-1)/tailBlock*tailBlock)
				if err := disk.ReadAt(buffer[:end-off], off); err != nil {
					return 0, err
				}
				n := uint64(len(bytes.TrimRight(buffer[:end-off], "\x00")))
				if zeros += end - off; n > 0 || zeros >= maxTailZeros {
					return min(end, off+(n+redoubt.SectorSize-1)/redoubt.SectorSize*redoubt.SectorSize), nil
				}
				end = off
			}
		}
	}
	return 0, nil
}

// partsWithData returns at most tailParts ranges that cover all data of a disk.
func partsWithData(disk capture.Reader) (parts []redoubt.Extent) {
	length := (disk.Size()/tailParts/tailBlock + 1) * tailBlock
	for data, more := disk.NextData(0); more; data, more = disk.NextData(data.Off + length) {
		parts = append(parts, redoubt.Extent{Off: data.Off, Len: length})
	}
	return parts
}

func dataIn(disk capture.Reader, part redoubt.Extent) (all []redoubt.Extent) {
	for data, more := disk.NextData(part.Off); more && data.Off < part.End(); data, more = disk.NextData(data.End()) {
		all = append(all, data.Intersect(part))
	}
	return all
}

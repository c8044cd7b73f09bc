package simulator

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	sectorSize = 512
	blockSize  = 4096
	mib        = 1 << 20
	// Writes go to the first block of a few places, so that they often overwrite each other.
	placeSize = 128 << 10
)

// stamp numbers a write. Each sector that is written repeats the number, so any sector tells
// which write it comes from.
type stamp int

const (
	zeros   stamp = 0
	garbage stamp = -1 // nobody wrote such a sector
)

// data returns n bytes of the write.
func (s stamp) data(n uint64) []byte {
	if s == zeros {
		return make([]byte, n)
	}
	return bytes.Repeat(binary.BigEndian.AppendUint64([]byte(stampTag), uint64(s)), int(n/16))
}

func (s stamp) block() []byte { return s.data(blockSize) }

const stampTag = "written:"

var zeroBlock = zeros.block()

func stampOf(sector []byte) stamp {
	if bytes.Equal(sector, zeroBlock[:sectorSize]) || bytes.Equal(sector, filler[:sectorSize]) || bytes.HasPrefix(sector, []byte(noiseTag)) {
		return zeros
	}
	repeats := bytes.Equal(sector[16:], sector[:sectorSize-16])
	if s := stamp(binary.BigEndian.Uint64(sector[8:])); s > 0 && repeats && bytes.HasPrefix(sector, []byte(stampTag)) {
		return s
	}
	return garbage
}

// disk is the stamps of a disk's sectors by offset, without those that are zeros.
type disk map[uint64]stamp

// add notes the whole blocks in data, which is at offset off.
func (d disk) add(off uint64, data []byte) {
	for ; len(data) >= blockSize; off, data = off+blockSize, data[blockSize:] {
		if bytes.Equal(data[:blockSize], zeroBlock) {
			continue
		}
		for i := uint64(0); i < blockSize; i += sectorSize {
			if s := stampOf(data[i:][:sectorSize]); s != zeros {
				d[off+i] = s
			}
		}
	}
}

// content is the disks of the group by name. It is not changed once it is complete.
type content map[string]disk

// with returns the content after a write of n bytes.
func (c content) with(name string, off, n uint64, s stamp) content {
	if c[name] == nil {
		return c
	}
	next := maps.Clone(c)
	next[name] = maps.Clone(c[name])
	for end := off + n; off < end; off += sectorSize {
		if next[name][off] = s; s == zeros {
			delete(next[name], off)
		}
	}
	return next
}

// matches compares the disks that both have. It overlooks a sector of which both versions are older
// than the stamp doubt.
func (c content) matches(other content, doubt stamp) bool {
	for name, ours := range c {
		theirs, ok := other[name]
		if !ok {
			continue
		}
		for _, d := range []disk{ours, theirs} {
			for off := range d {
				if a, b := ours[off], theirs[off]; a != b && (a == garbage || b == garbage || max(a, b, zeros) >= doubt) {
					return false
				}
			}
		}
	}
	return true
}

func (c content) matchesAny(others []content, doubt stamp) bool {
	return slices.ContainsFunc(others, func(o content) bool { return c.matches(o, doubt) })
}

// String lists PLACE:STAMP for each disk, or the stamps of all sectors of a block if they differ.
func (c content) String() string {
	var disks []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		var blocks []string
		var next uint64
		for _, off := range slices.Sorted(maps.Keys(c[name])) {
			if off < next {
				continue
			}
			off -= off % blockSize
			var sectors []string
			for next = off; next < off+blockSize; next += sectorSize {
				sectors = append(sectors, fmt.Sprint(c[name][next]))
			}
			if len(slices.Compact(slices.Clone(sectors))) == 1 {
				sectors = sectors[:1]
			}
			blocks = append(blocks, fmt.Sprintf("%g:%s", float64(off)/placeSize, strings.Join(sectors, ",")))
		}
		disks = append(disks, name+"{"+strings.Join(blocks, " ")+"}")
	}
	return strings.Join(disks, " ")
}

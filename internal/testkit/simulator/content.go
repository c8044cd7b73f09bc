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
	blockSize = 4096
	mib       = 1 << 20
	// Writes go to the first block of a few places, so that they often overwrite each other.
	placeSize = 128 << 10
)

// stamp numbers a write. The block that is written repeats the number, so any block tells
// which write it comes from.
type stamp int

const (
	zeros   stamp = 0
	garbage stamp = -1 // nobody wrote such a block
	mixed   stamp = -2 // its halves are from two writes
)

func (s stamp) block() []byte {
	if s == zeros {
		return make([]byte, blockSize)
	}
	return bytes.Repeat(binary.BigEndian.AppendUint64([]byte("written:"), uint64(s)), blockSize/16)
}

var zeroBlock = zeros.block()

func stampOf(block []byte) stamp {
	if bytes.Equal(block, zeroBlock) || bytes.Equal(block, filler) || bytes.HasPrefix(block, []byte(noiseTag)) {
		return zeros
	}
	switch first, second := stampOfHalf(block[:blockSize/2]), stampOfHalf(block[blockSize/2:]); {
	case first == second:
		return first
	case first == garbage || second == garbage:
		return garbage
	}
	return mixed
}

func stampOfHalf(half []byte) stamp {
	if s := stamp(binary.BigEndian.Uint64(half[8:])); s >= 0 && bytes.Equal(half, s.block()[:len(half)]) {
		return s
	}
	return garbage
}

// disk is the stamps of a disk's blocks by offset, without those that are zeros.
type disk map[uint64]stamp

// add notes the whole blocks in data, which is at offset off.
func (d disk) add(off uint64, data []byte) {
	for ; len(data) >= blockSize; off, data = off+blockSize, data[blockSize:] {
		if s := stampOf(data[:blockSize]); s != zeros {
			d[off] = s
		}
	}
}

// content is the disks of the group by name. It is not changed once it is complete.
type content map[string]disk

// with returns the content after a write.
func (c content) with(name string, off uint64, s stamp) content {
	if c[name] == nil {
		return c
	}
	next := maps.Clone(c)
	next[name] = maps.Clone(c[name])
	if next[name][off] = s; s == zeros {
		delete(next[name], off)
	}
	return next
}

// matches compares the disks that both have. It overlooks a block of which both versions are older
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

// String lists PLACE:STAMP for each disk.
func (c content) String() string {
	var disks []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		var blocks []string
		for _, off := range slices.Sorted(maps.Keys(c[name])) {
			blocks = append(blocks, fmt.Sprintf("%g:%d", float64(off)/placeSize, c[name][off]))
		}
		disks = append(disks, name+"{"+strings.Join(blocks, " ")+"}")
	}
	return strings.Join(disks, " ")
}

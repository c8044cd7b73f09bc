package dropped

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/redoubt-dr/redoubt"
)

// An entry describes one sector. Values from firstChecksum on are checksums.
type entry = uint16

const (
	untouched     entry = iota // the secondary site has the sector
	unknown                    // the sector must be copied, but no record wrote it
	firstChecksum              // the lowest checksum
)

// checksum is not a CRC, which would be the same for all sectors that end with their own.
func checksum(sector []byte) entry { return entryFor(xxhash.Sum64(sector)) }

// matches also accepts the CRCs in a table that began with format version 1.
func matches(want entry, sector []byte) bool {
	return want == checksum(sector) || want == entryFor(uint64(redoubt.Checksum(sector)))
}

func entryFor(hash uint64) entry {
	return firstChecksum + entry(hash%uint64(math.MaxUint16-firstChecksum))
}

var zeroChecksum = checksum(make([]byte, redoubt.SectorSize))

const (
	pageBytes   = 512 // on disk, so that a page is written atomically
	pageSectors = 248
	pageSpan    = pageSectors * redoubt.SectorSize // the bytes of a disk that a page describes

	// Offsets of the fields that follow the entries.
	offLSN    = 2 * pageSectors
	offNumber = offLSN + 8
	offCRC    = offNumber + 4

	// headerNumber is the number of a file's first page, whose LSN is that of the file's last save.
	headerNumber = math.MaxUint32
)

type page [pageSectors]entry

var le = binary.LittleEndian

// pageOffset returns where a page lies in its file. The header's number wraps around to offset 0.
func pageOffset(number uint32) int64 { return int64(number+1) * pageBytes }

func (p *page) encode(number uint32, saved redoubt.LSN) []byte {
	b := make([]byte, 0, pageBytes)
	for _, e := range p {
		b = le.AppendUint16(b, e)
	}
	b = le.AppendUint32(le.AppendUint64(b, uint64(saved)), number)
	return le.AppendUint32(b, redoubt.Checksum(b))
}

func decodePage(b []byte, number uint32) (p *page, saved redoubt.LSN, err error) {
	if len(b) != pageBytes || le.Uint32(b[offCRC:]) != redoubt.Checksum(b[:offCRC]) || le.Uint32(b[offNumber:]) != number {
		return nil, 0, fmt.Errorf("the checksum page at offset %d is damaged: %w", pageOffset(number), redoubt.ErrCorrupt)
	}
	p = new(page)
	for i := range p {
		p[i] = le.Uint16(b[2*i:])
	}
	return p, redoubt.LSN(le.Uint64(b[offLSN:])), nil
}

// entries returns the entries of an extent that lies within the page.
func (p *page) entries(e redoubt.Extent) []entry {
	return p[e.Off%pageSpan/redoubt.SectorSize : (e.End()-1)%pageSpan/redoubt.SectorSize+1]
}

func pageExtent(number uint32) redoubt.Extent {
	return redoubt.Extent{Off: uint64(number) * pageSpan, Len: pageSpan}
}

// pagesOf yields each page that e touches, with the part of e that lies in it.
func pagesOf(e redoubt.Extent) iter.Seq2[uint32, redoubt.Extent] {
	return func(yield func(uint32, redoubt.Extent) bool) {
		for number := uint32(e.Off / pageSpan); ; number++ {
			if part := e.Intersect(pageExtent(number)); part.Empty() || !yield(number, part) {
				return
			}
		}
	}
}

// appendSectors appends those sectors of e for whose index match is true, and merges neighbours.
func appendSectors(out []redoubt.Extent, e redoubt.Extent, match func(sector int) bool) []redoubt.Extent {
	for i := range e.Len / redoubt.SectorSize {
		if !match(int(i)) {
			continue
		}
		if off := e.Off + i*redoubt.SectorSize; len(out) == 0 || out[len(out)-1].End() != off {
			out = append(out, redoubt.Extent{Off: off})
		}
		out[len(out)-1].Len += redoubt.SectorSize
	}
	return out
}

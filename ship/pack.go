package ship

import (
	"sort"

	"github.com/redoubt-dr/redoubt"
)

// A pack is what compaction stores at the secondary site (see target/thin/DESIGN.md). It is never
// sent between the sites. It has the encoding of a delta, with these differences:
//
//   - The magic number is packMagic, so that nothing takes it for a host's writes.
//   - The entries are writes and zeros of one disk, in the order of their offsets. They may overlap.
//   - An entry has no time. In its place is the LSN that overwrote it, or 0.
//   - The epoch is the one whose history the LSNs belong to. First and Last bound the entries' LSNs.
const packMagic = "RDBTPACK"

// packWindow is the aligned range of a disk that a block of a pack stays within, so that a read
// does not fetch data of distant offsets.
const packWindow = 1 << 20

// Until returns the LSN that overwrote an entry of a pack, or 0 if none is known.
func (e *Entry) Until() redoubt.LSN { return redoubt.LSN(e.Time) }

// SeenAt reports whether an entry of a pack was written, and not yet known to be overwritten, at an LSN.
func (e *Entry) SeenAt(l redoubt.LSN) bool { return e.LSN <= l && (e.Time == 0 || l < e.Until()) }

// PackBuilder makes a pack. It is for one goroutine.
type PackBuilder struct {
	b   *Builder
	off uint64 // of the last entry
}

// NewPackBuilder begins a pack whose LSNs lie on the history that leads to the epoch line.
func NewPackBuilder(group redoubt.GroupID, line redoubt.Epoch, c *Compressor) *PackBuilder {
	b := NewBuilder(group, line, c)
	b.d.pack = true
	return &PackBuilder{b: b}
}

// Add appends a version with the LSN, kind, disk, extent and checksum of e. It copies data. Offsets
// must not fall.
func (p *PackBuilder) Add(e *Entry, until redoubt.LSN, data []byte) error {
	d := &p.b.d
	if e.Extent.Off/packWindow != p.off/packWindow && len(d.blocks) < maxBlocks/2 {
		if err := p.b.closeBlock(); err != nil {
			return err
		}
	}
	if d.First == 0 {
		d.First = e.LSN
	}
	p.off, d.First, d.Last = e.Extent.Off, min(d.First, e.LSN), max(d.Last, e.LSN)
	if err := p.b.Put(e.Kind, e.Disk, e.Extent, data, e.CRC); err != nil {
		return err
	}
	added := &d.Entries[len(d.Entries)-1]
	added.LSN, added.Time = e.LSN, int64(until)
	return nil
}

// AddLost is Add for a version whose data is lost. Zeros take its place, which do not match its checksum.
func (p *PackBuilder) AddLost(e *Entry, until redoubt.LSN) error {
	p.b.same.seen = nil // Looking for equal data would notice the mismatch.
	return p.Add(e, until, make([]byte, e.Extent.Len))
}

// Finish returns the pack, salted, after it has parsed the encoding and checked all data against the
// entries' checksums. The builder must not be used again.
func (p *PackBuilder) Finish() (*Delta, error) {
	d, err := p.b.Finish()
	if err != nil {
		return nil, err
	}
	if d, err = ParseStored(d.Salted().raw); err != nil {
		return nil, err
	}
	return d, d.VerifyAll()
}

// FinishHead is Finish for a pack that was filled with AddLost. Only its head may be stored.
func (p *PackBuilder) FinishHead() (*Delta, error) {
	d, err := p.b.Finish()
	if err != nil {
		return nil, err
	}
	d = d.Salted()
	_, err = ParseStoredHead(d.raw[:d.headLen])
	return d, err
}

// ParseStored is Parse for what a node stores, which is a delta or a pack.
func ParseStored(b []byte) (*Delta, error) { return parseWhole(b, isPack(b)) }

// ParseStoredHead is ParseHead for a delta or a pack.
func ParseStoredHead(b []byte) (*Delta, error) { return parseHead(b, isPack(b)) }

func isPack(b []byte) bool {
	return len(b) >= len(packMagic) && string(b[:len(packMagic)]) == packMagic
}

// IsPack reports whether d is a pack.
func (d *Delta) IsPack() bool { return d.pack }

func (d *Delta) magic() string {
	if d.pack {
		return packMagic
	}
	return deltaMagic
}

// checkVersion checks entry i of a pack, whose earlier entries are parsed, and notes how far they reach.
func (d *Delta) checkVersion(i int, e *Entry) error {
	changesDisk := onDisk(e.Kind) && (e.HasData() || e.Kind.Zeroes())
	sorted := i == 0 || d.Entries[i-1].Disk == e.Disk && d.Entries[i-1].Extent.Off <= e.Extent.Off
	lsnsOK := between(e.LSN, d.First, d.Last) && (e.Time == 0 || e.Until() > e.LSN)
	if !changesDisk || !sorted || !lsnsOK {
		return corrupt("entry %d of the pack is invalid or out of order (%s, LSN %d, range %s)", i, e.Kind, e.LSN, e.Extent)
	}
	end := e.Extent.End()
	if i > 0 {
		end = max(end, d.reach[i-1])
	}
	d.reach = append(d.reach, end)
	return nil
}

// Around returns the consecutive entries of a parsed pack among which are all that overlap x.
func (d *Delta) Around(x redoubt.Extent) []Entry {
	es := d.Entries[sort.Search(len(d.reach), func(i int) bool { return d.reach[i] > x.Off }):]
	return es[:sort.Search(len(es), func(i int) bool { return es[i].Extent.Off >= x.End() })]
}

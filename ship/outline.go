package ship

import (
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// AppendOutline appends the head in about a fifth of its bytes: without the group, the number
// of entries, and what follows from the data. See docs/internals/formats/trunk.md.
func (d *Delta) AppendOutline(b []byte) []byte {
	b = wire.AppendUvarints(b, uint64(d.Epoch), uint64(d.First), uint64(d.Last-d.First),
		uint64(d.FirstTime), uint64(d.LastTime-d.FirstTime), uint64(d.Baseline))
	prev := Entry{LSN: d.First, Time: d.FirstTime}
	for _, e := range d.Entries {
		b = wire.AppendUvarints(b, uint64(e.Kind), uint64(e.Disk), uint64(e.LSN-prev.LSN), uint64(e.Time-prev.Time),
			uint64(e.DataLen), e.Extent.Len^uint64(e.DataLen))
		b = binary.AppendVarint(b, int64(e.Extent.Off-prev.Extent.End()))
		prev = e
	}
	return b
}

// Rebuild makes a delta from its outline, behind which flat has the data of each entry.
// The content is that of the original; blocks and codecs may differ. It does not keep flat.
func Rebuild(group redoubt.GroupID, entries int, flat []byte, c *Compressor) (*Delta, error) {
	if entries < 0 || entries > min(MaxEntries, len(flat)) {
		return nil, corrupt("a relayed batch of writes claims an impossible number of entries, %d", entries)
	}
	r := wire.Fields{Rest: flat}
	b := NewBuilder(group, redoubt.Epoch(r.Uvarint()), c)
	defer b.release()
	b.d.First = redoubt.LSN(r.Uvarint())
	last := b.d.First + redoubt.LSN(r.Uvarint())
	b.d.FirstTime = int64(r.Uvarint())
	lastTime := b.d.FirstTime + int64(r.Uvarint())
	b.d.Baseline = redoubt.LSN(r.Uvarint())

	list, e := make([]Entry, entries), Entry{LSN: b.d.First, Time: b.d.FirstTime}
	for i := range list {
		end := e.Extent.End()
		e.Kind, e.Disk = redoubt.Kind(r.Uvarint()), redoubt.DiskID(r.Uvarint())
		e.LSN += redoubt.LSN(r.Uvarint())
		e.Time += int64(r.Uvarint())
		e.DataLen = uint32(r.Int(MaxBlock))
		e.Extent.Len = r.Uvarint() ^ uint64(e.DataLen)
		e.Extent.Off = end + uint64(r.Varint())
		list[i] = e
	}
	for _, e := range list {
		data := r.Bytes(int(e.DataLen))
		b.d.Last, b.d.LastTime = e.LSN, e.Time
		if err := b.Put(e.Kind, e.Disk, e.Extent, data, redoubt.Checksum(data)); err != nil {
			return nil, corrupt("a relayed batch of writes has a malformed list of entries: %v", err)
		}
	}
	if r.Err() != nil || len(r.Rest) > 0 {
		return nil, corrupt("the data of a relayed batch of writes does not match its list of entries")
	}
	b.d.Last, b.d.LastTime = last, lastTime
	d, err := b.Finish()
	if err != nil {
		return nil, corrupt("a relayed batch of writes has a malformed list of entries: %v", err)
	}
	return Parse(d.raw) // checks the order of the entries
}

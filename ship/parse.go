package ship

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

func corrupt(format string, a ...any) error {
	return &redoubt.Error{Op: "decode a batch of writes", Err: fmt.Errorf(format+": %w", append(a, redoubt.ErrCorrupt)...)}
}

// Parse reads a whole encoding and keeps b. It checks the header, the entry
// table and the directory, not the blocks: see VerifyBlocks and VerifyAll.
func Parse(b []byte) (*Delta, error) { return parseWhole(b, false) }

func parseWhole(b []byte, pack bool) (*Delta, error) {
	d, err := parse(b, pack)
	if err != nil {
		return nil, err
	}
	if d.size != len(b) {
		return nil, corrupt("the batch of writes has %d bytes, but its header specifies %d", len(b), d.size)
	}
	d.raw = b
	return d, nil
}

// ParseHead reads an encoding of which only the head (HeadLen bytes) need be
// there. The Delta has no blocks: Block fails, InflateBlock works on bytes that
// come from elsewhere. It keeps b.
func ParseHead(b []byte) (*Delta, error) { return parseHead(b, false) }

func parseHead(b []byte, pack bool) (*Delta, error) {
	d, err := parse(b, pack)
	if err != nil {
		return nil, err
	}
	d.raw = b[:d.headLen]
	return d, nil
}

func parse(b []byte, pack bool) (*Delta, error) {
	le := binary.LittleEndian
	if len(b) < headerLen {
		return nil, corrupt("the batch of writes has only %d bytes, too few for its header", len(b))
	}
	if !pack && string(b[:8]) != deltaMagic {
		return nil, corrupt("the batch of writes has the wrong magic number %q", b[:8])
	}
	if le.Uint32(b[92:]) != redoubt.Checksum(b[:92]) {
		return nil, corrupt("the header of the batch of writes has a wrong checksum")
	}
	if v := le.Uint16(b[8:]); v > deltaVersion {
		return nil, &redoubt.Error{Op: "decode a batch of writes", Err: fmt.Errorf("the batch of writes has format version %d, which is not supported: %w", v, redoubt.ErrVersion), Hint: "upgrade Redoubt on this computer"}
	} else if v != deltaVersion {
		return nil, corrupt("the batch of writes has the invalid format version %d", v)
	}
	d := &Delta{
		Epoch: redoubt.Epoch(le.Uint64(b[32:])), First: redoubt.LSN(le.Uint64(b[40:])), Last: redoubt.LSN(le.Uint64(b[48:])),
		FirstTime: int64(le.Uint64(b[56:])), LastTime: int64(le.Uint64(b[64:])), Baseline: redoubt.LSN(le.Uint64(b[72:])),
		headLen: int(le.Uint32(b[12:])), size: int(le.Uint32(b[16:])), pack: pack,
	}
	entries, blocks, group := int(le.Uint32(b[20:])), int(le.Uint32(b[24:])), int(le.Uint16(b[28:]))
	switch {
	case entries > MaxEntries || blocks > maxBlocks || group > 64:
		return nil, corrupt("the batch of writes exceeds a limit (%d entries, %d blocks, group name of %d bytes)", entries, blocks, group)
	case d.headLen != headSize(group, entries, blocks):
		return nil, corrupt("the batch of writes has the invalid metadata length %d", d.headLen)
	case d.size < d.headLen || d.size > MaxDeltaSize:
		return nil, corrupt("the batch of writes has the invalid length %d", d.size)
	case len(b) < d.headLen:
		return nil, corrupt("the metadata of the batch of writes is truncated (%d of %d bytes)", len(b), d.headLen)
	case d.Epoch == 0 || !between(d.First, 1, d.Last) || d.LastTime < d.FirstTime:
		return nil, corrupt("the batch of writes has an invalid range of LSNs or times (epoch %d, LSNs %d to %d)", d.Epoch, d.First, d.Last)
	}
	d.parseLink(b[80:])
	end := d.headLen - tailLen
	if le.Uint32(b[end:]) != redoubt.Checksum(b[headerLen:end]) || le.Uint32(b[end+4:]) != 0 {
		return nil, corrupt("the entry table of the batch of writes has a wrong checksum")
	}
	d.Group = redoubt.GroupID(b[headerLen : headerLen+group])
	if err := redoubt.ValidName("group", string(d.Group)); err != nil {
		return nil, corrupt("the batch of writes has an invalid group name: %v", err)
	}
	at := headerLen + pad8(group)
	if err := d.parseDirectory(b[at+entries*entryLen:end], blocks); err != nil {
		return nil, err
	}
	return d, d.parseEntries(b[at:at+entries*entryLen], entries)
}

func (d *Delta) parseDirectory(b []byte, n int) error {
	le := binary.LittleEndian
	d.blocks = make([]BlockRef, n)
	at := d.headLen
	for i := range d.blocks {
		p := b[i*refLen:]
		r := BlockRef{Off: le.Uint32(p), Len: le.Uint32(p[4:]), RawLen: le.Uint32(p[8:]), CRC: le.Uint32(p[12:]), Codec: Codec(p[16])}
		if sizesOK := 0 < r.Len && r.Len <= r.RawLen && r.RawLen <= MaxBlock; !sizesOK || int64(r.Off) != int64(at) {
			return corrupt("data block %d has an invalid offset or size (offset %d, length %d, uncompressed %d)", i, r.Off, r.Len, r.RawLen)
		}
		if r.Codec == CodecNone && r.Len != r.RawLen {
			return corrupt("the uncompressed data block %d has %d bytes instead of %d", i, r.Len, r.RawLen)
		}
		at += int(r.Len)
		d.blocks[i] = r
	}
	if at != d.size {
		return corrupt("the data blocks end at byte %d, but the batch of writes has %d bytes", at, d.size)
	}
	return nil
}

func (d *Delta) parseEntries(b []byte, n int) error {
	le := binary.LittleEndian
	if d.Entries = make([]Entry, n); d.pack {
		d.reach = make([]uint64, 0, n)
	}
	prev := Entry{LSN: d.First, Time: d.FirstTime}
	for i := range d.Entries {
		p := b[i*entryLen:]
		e := Entry{
			LSN: redoubt.LSN(le.Uint64(p)), Time: int64(le.Uint64(p[8:])),
			Extent: redoubt.Extent{Off: le.Uint64(p[16:]), Len: le.Uint64(p[24:])},
			CRC:    le.Uint32(p[32:]), Block: le.Uint32(p[36:]), BlockOff: le.Uint32(p[40:]),
			Disk: redoubt.DiskID(le.Uint16(p[44:])), Kind: redoubt.Kind(p[46]),
		}
		if d.pack {
			if err := d.checkVersion(i, &e); err != nil {
				return err
			}
		} else if !between(e.LSN, prev.LSN, d.Last) || !between(e.Time, prev.Time, d.LastTime) {
			return corrupt("entry %d of the batch of writes is out of order (LSN %d, time %d)", i, e.LSN, e.Time)
		}
		if err := d.checkEntry(i, &e); err != nil {
			return err
		}
		d.Entries[i], prev = e, e
	}
	return nil
}

// between reports whether v is in the range from lo to hi, both included.
func between[T cmp.Ordered](v, lo, hi T) bool { return lo <= v && v <= hi }

// checkEntry checks kind, extent and place of the data, and fills DataLen.
func (d *Delta) checkEntry(i int, e *Entry) error {
	if !e.Kind.Valid() {
		return corrupt("entry %d of the batch of writes has the unknown type %d", i, e.Kind)
	}
	if e.HasData() {
		if !between(e.Extent.Len, 1, MaxBlock) || uint64(e.Block) >= uint64(len(d.blocks)) ||
			uint64(e.BlockOff)+e.Extent.Len > uint64(d.blocks[e.Block].RawLen) {
			return corrupt("entry %d of the batch of writes has invalid data bounds (%d bytes at offset %d of block %d)", i, e.Extent.Len, e.BlockOff, e.Block)
		}
		e.DataLen = uint32(e.Extent.Len)
	} else if e.CRC != 0 || e.BlockOff != 0 {
		return corrupt("entry %d of the batch of writes has a checksum but no data", i)
	}
	ok := validEntry(e.Kind, e.Disk, e.Extent, e.HasData())
	if e.Kind == redoubt.KindBaseline || e.Kind == redoubt.KindBookmark {
		ok = e.Extent.Off == 0 && (e.HasData() || e.Extent.Len == 0)
		e.Extent = redoubt.Extent{}
	}
	if !ok {
		return corrupt("entry %d of the batch of writes is malformed (%s, disk %d, range %s)", i, e.Kind, e.Disk, e.Extent)
	}
	return nil
}

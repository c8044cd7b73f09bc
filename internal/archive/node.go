package archive

import (
	"encoding/binary"
	"slices"
)

const (
	blockSize   = 4 << 10
	chunkBlocks = 16 // the most blocks that are compressed and encrypted together
	rootLevel   = 3  // leaves have level 0
)

// spans has the number of bytes that one entry covers in a node of each level. The last one is the
// span of a whole tree.
var spans = [rootLevel + 2]uint64{blockSize, 256 << 10, 128 << 20, 64 << 30, 32 << 40}

func fanout(level int) int { return int(spans[level+1] / spans[level]) }

// A ref locates a blob. The zero ref stands for zeros.
type ref struct {
	Pack uint32 `json:"pack"`
	Off  uint32 `json:"off"`
	Len  uint32 `json:"len"`
}

func (r ref) empty() bool { return r.Len == 0 }

// An entry describes a block in a leaf, and a child in other nodes.
type entry struct {
	ref
	sum           digest // of the block's content, or of the source's fingerprint of the child's range
	block, blocks uint8  // the block's place in its chunk, and the chunk's length
}

// A node is a node of a disk's tree, with its patch applied.
type node struct {
	self        ref
	entries     []entry
	base        ref // the last version that was stored completely, which may be self
	baseEntries []entry
}

const (
	refSize    = 12
	recordSize = 2 + refSize + len(digest{}) + 2
)

func appendRef(b []byte, r ref) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(b, r.Pack), r.Off), r.Len)
}

func decodeRef(b []byte) ref {
	le := binary.LittleEndian
	return ref{le.Uint32(b), le.Uint32(b[4:]), le.Uint32(b[8:])}
}

// encodeNode returns the entries that differ from those of base, and their number. Without a base,
// baseEntries is nil.
func encodeNode(entries []entry, base ref, baseEntries []entry) (b []byte, records int) {
	b = appendRef(nil, base)
	for slot, e := range entries {
		if baseEntries == nil && e == (entry{}) || baseEntries != nil && e == baseEntries[slot] {
			continue
		}
		b = appendRef(binary.LittleEndian.AppendUint16(b, uint16(slot)), e.ref)
		b = append(append(b, e.sum[:]...), e.block, e.blocks)
		records++
	}
	return b, records
}

// baseOf returns the node that an encoded node patches, if any.
func baseOf(b []byte) ref {
	if len(b) < refSize {
		return ref{}
	}
	return decodeRef(b)
}

// applyRecords sets the entries that an encoded node contains.
func applyRecords(entries []entry, b []byte) error {
	if len(b) < refSize || (len(b)-refSize)%recordSize != 0 {
		return damaged("a node of the block map has the length %d", len(b))
	}
	for r := range slices.Chunk(b[refSize:], recordSize) {
		slot := int(binary.LittleEndian.Uint16(r))
		if slot >= len(entries) {
			return damaged("a node of the block map has the slot %d", slot)
		}
		entries[slot] = entry{decodeRef(r[2:]), digest(r[2+refSize:]), r[recordSize-2], r[recordSize-1]}
	}
	return nil
}

// decodeNode decodes the blob at self. baseBlob is the blob of its base, if it has one.
func decodeNode(level int, self ref, blob, baseBlob []byte) (node, error) {
	n := node{self: self, base: self, entries: make([]entry, fanout(level))}
	if self.empty() {
		return n, nil
	}
	n.baseEntries = n.entries
	if base := baseOf(blob); !base.empty() {
		if !baseOf(baseBlob).empty() {
			return n, damaged("a node of the block map patches another patch")
		}
		if err := applyRecords(n.entries, baseBlob); err != nil {
			return n, err
		}
		n.base, n.baseEntries = base, slices.Clone(n.entries)
	}
	return n, applyRecords(n.entries, blob)
}

func refsOf(entries []entry) []ref {
	refs := make([]ref, len(entries))
	for i, e := range entries {
		refs[i] = e.ref
	}
	return refs
}

func allEmpty(entries []entry) bool {
	return !slices.ContainsFunc(entries, func(e entry) bool { return !e.empty() })
}

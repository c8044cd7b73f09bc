package shards

import (
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// partRequest asks for a range of a shard that has the checksum sum. Every small read of a
// client sends one, so it is not JSON. docs/internals/formats/wire.md has the layout.
type partRequest struct {
	id          segment.ID
	sum, off, n uint32
}

const partRequestFixed = 34 // bytes before the group's name

func (r *partRequest) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, 0, partRequestFixed+len(r.id.Group)+len(r.id.UUID))
	b = le.AppendUint64(b, uint64(r.id.Epoch))
	b = le.AppendUint64(b, r.id.Ordinal)
	for _, v := range [...]uint32{r.id.CRC, r.sum, r.off, r.n} {
		b = le.AppendUint32(b, v)
	}
	b = append(b, r.id.Shard, uint8(len(r.id.Group)))
	return append(append(b, r.id.Group...), r.id.UUID...)
}

func decodePartRequest(b []byte) (partRequest, error) {
	if len(b) < partRequestFixed || len(b) < partRequestFixed+int(b[33]) {
		return partRequest{}, fmt.Errorf("a request to read a shard is truncated: %w", redoubt.ErrCorrupt)
	}
	le, names := binary.LittleEndian, string(b[partRequestFixed:])
	id := segment.ID{Group: redoubt.GroupID(names[:b[33]]), UUID: names[b[33]:],
		Epoch: redoubt.Epoch(le.Uint64(b)), Ordinal: le.Uint64(b[8:]), CRC: le.Uint32(b[16:]), Shard: b[32]}
	return partRequest{id: id, sum: le.Uint32(b[20:]), off: le.Uint32(b[24:]), n: le.Uint32(b[28:])}, nil
}

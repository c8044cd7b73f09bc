package trunk

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// A packed piece is a list of spans of these kinds.
const (
	spanPlain = iota // bytes
	spanNew          // blocks, which the ring gets too
	spanKnown        // blocks of the ring, from one slot on

	spanKinds = 4
)

// maxPacked bounds a packed piece, with the heads of its spans.
const maxPacked = maxPiece + blockSize

type span struct{ kind, off, end, slot int }

// packer replaces the blocks that the gateway has by references.
type packer struct {
	index *index
	spans []span
	out   []byte
}

// pack returns the packed piece, which is good until the next call, and how many bytes it leaves out.
func (k *packer) pack(p *piece) (packed []byte, shared int) {
	k.spans, k.out = k.spans[:0], k.out[:0]
	at := 0
	for _, b := range p.blocks {
		k.add(span{kind: spanPlain, off: at, end: b.off})
		s := span{kind: spanPlain, off: b.off, end: b.off + blockSize}
		if slot, ok := k.index.find(b.name); ok {
			s.kind, s.slot = spanKnown, slot
		} else if k.index.Slots > 0 {
			s.kind = spanNew
			k.index.add(b.name)
		}
		k.add(s)
		at = s.end
	}
	k.add(span{kind: spanPlain, off: at, end: len(p.data)})
	for _, s := range k.spans {
		data := p.data[s.off:s.end]
		k.out = wire.AppendUvarints(k.out, uint64(len(data)*spanKinds+s.kind))
		if s.kind == spanKnown {
			k.out = wire.AppendUvarints(k.out, uint64(s.slot), uint64(redoubt.Checksum(data)))
			shared += len(data)
		} else {
			k.out = append(k.out, data...)
		}
	}
	return k.out, shared
}

// add joins s to the span before if it continues that.
func (k *packer) add(s span) {
	if s.off == s.end {
		return
	}
	if n := len(k.spans); n > 0 {
		if last := &k.spans[n-1]; last.kind == s.kind && (s.kind != spanKnown || s.slot == last.slot+(last.end-last.off)/blockSize) {
			last.end = s.end
			return
		}
	}
	k.spans = append(k.spans, s)
}

// unpack expands a packed piece into room, and returns the part of that which it has filled.
func unpack(room, packed []byte, r *ring) ([]byte, error) {
	f, at := wire.Fields{Rest: packed}, 0
	for len(f.Rest) > 0 {
		head := f.Int((len(room)-at+1)*spanKinds - 1)
		kind, data := head%spanKinds, room[at:at+head/spanKinds]
		var err error
		switch at += len(data); {
		case len(data) == 0 || kind > spanKnown || kind != spanPlain && (len(data)%blockSize != 0 || r.Slots == 0):
			err = wire.BadFrame("data from the relay has a malformed section (kind %d, %d bytes)", kind, len(data))
		case kind == spanKnown:
			err = r.read(data, f.Int(maxSlots), uint32(f.Uvarint()))
		case copy(data, f.Bytes(len(data))) > 0 && kind == spanNew:
			err = r.add(data)
		}
		if err != nil {
			return nil, err
		}
	}
	return room[:at], f.Err()
}

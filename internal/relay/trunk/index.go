package trunk

import (
	"crypto/sha256"
	"encoding/binary"
)

// fingerprint names a block by the first half of its SHA-256.
type fingerprint [16]byte

func fingerprintOf(block []byte) fingerprint {
	sum := sha256.Sum256(block)
	return fingerprint(sum[:])
}

// key is short to keep the index small. Of two blocks with one key the older is forgotten.
func (f fingerprint) key() uint32 { return binary.LittleEndian.Uint32(f[:]) }

// index is what the relay knows of the gateway's ring. Both add the same blocks in the order
// of the connection, so neither has to ask the other.
type index struct {
	ringState
	names []fingerprint     // by slot
	slots map[uint32]uint32 // by key
}

// resume forgets the blocks that never reached the ring; all, if it is another ring.
func (x *index) resume(r ringState) {
	if r.ID != x.ID || r.Slots != x.Slots || x.Added-r.Added >= x.Slots {
		*x = index{ringState: r, slots: map[uint32]uint32{}, names: make([]fingerprint, min(r.Added, r.Slots))}
	}
	for x.Added > r.Added {
		x.Added--
		x.forget(uint32(x.Added % x.Slots))
	}
}

func (x *index) find(name fingerprint) (slot int, ok bool) {
	s, ok := x.slots[name.key()]
	return int(s), ok && x.names[s] == name
}

func (x *index) add(name fingerprint) {
	slot := uint32(x.Added % x.Slots)
	if int(slot) == len(x.names) {
		x.names = append(x.names, name)
	}
	x.forget(slot)
	x.names[slot], x.slots[name.key()] = name, slot
	x.Added++
}

func (x *index) forget(slot uint32) {
	if key := x.names[slot].key(); x.slots[key] == slot {
		delete(x.slots, key)
	}
}

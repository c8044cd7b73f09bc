package index

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// The checksum of a write gives away 32 bits of its data, and shows which writes are equal. A site
// that encrypts its data therefore masks the checksums in each leaf with a key stream. Everything
// else in a run can be checked without a key.

// currentKey identifies the key for new runs. It is zero if the site does not encrypt.
func (x *Index) currentKey() (secret.KeyID, error) {
	if x.o.Keys == nil {
		return 0, nil
	}
	id, _, err := x.o.Keys.CurrentKey("")
	return id, err
}

// chooseKey sets the key and the nonce of a run that is about to be written.
func (x *Index) chooseKey(r *run) (err error) {
	if r.key, err = x.currentKey(); r.key != 0 {
		_, _ = rand.Read(r.nonce[:]) // never fails
	}
	return err
}

// maskOf returns the key stream of the leaf at an offset in r, or nil if r is not masked. A leaf
// uses fewer counter values than it has bytes, so the streams of two leaves never overlap.
func (x *Index) maskOf(r *run, at uint64) (*mask, error) {
	if r.key == 0 {
		return nil, nil
	}
	if x.o.Keys == nil {
		return nil, secret.ErrNoKey
	}
	key, err := x.o.Keys.Key(r.UUID, r.key)
	if err != nil {
		return nil, err
	}
	iv := binary.BigEndian.AppendUint64(r.nonce[:], at)
	return &mask{stream: cipher.NewCTR(key.Derive("index checksums").Block(), iv)}, nil
}

// A mask gives four bytes of key stream to each entry of a leaf, in order.
type mask struct {
	stream cipher.Stream
	buf    [512]byte
	unused []byte
}

// apply masks or unmasks the next entry. A nil mask changes nothing.
func (m *mask) apply(f *flat) {
	if m == nil || f.zero {
		return
	}
	if len(m.unused) == 0 {
		m.unused = m.buf[:]
		clear(m.unused)
		m.stream.XORKeyStream(m.unused, m.unused)
	}
	f.crc ^= binary.LittleEndian.Uint32(m.unused)
	m.unused = m.unused[4:]
}

// openBlock decodes and unmasks the block of r that lies at place in its file.
func (x *Index) openBlock(r *run, b []byte, place int64) (*block, error) {
	d, err := decodeBlock(b, r.file, place)
	if err != nil || len(d.leaf) == 0 {
		return d, err
	}
	m, err := x.maskOf(r, uint64(place-r.off))
	if err != nil {
		return nil, err
	}
	for i := range d.leaf {
		m.apply(&d.leaf[i])
	}
	return d, nil
}

// outdated returns a sealed file with runs from before the site's current key.
func (x *Index) outdated() (n uint64, ok bool) {
	current, err := x.currentKey()
	if err != nil || current == 0 {
		return 0, false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for n, f := range x.files {
		if f.sealed && f.key != current {
			return n, true
		}
	}
	return 0, false
}

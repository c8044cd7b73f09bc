package filediff

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
)

const digestBlock = 4096

var zeroBlock [digestBlock]byte

// reader takes the first bytes of a file, and keeps either them or their digest.
type reader struct {
	limit uint64
	size  uint64 // of the file, when it is read
	err   error
	live  bool

	data []byte // the content, or with a digest the current block
	// digest covers the number and content of each block that is not all zeros. It therefore does not
	// depend on where the file has holes, and they cost no time.
	digest hash.Hash
	block  uint64
}

func newDigester(limit uint64) *reader {
	return &reader{limit: limit, digest: sha256.New(), data: make([]byte, digestBlock)}
}

// write takes content by rising offset, and reports whether more is needed.
func (r *reader) write(off uint64, b []byte) (more bool) {
	if off >= r.limit {
		return false
	}
	b = b[:min(uint64(len(b)), r.limit-off)]
	end := off + uint64(len(b))
	if r.digest == nil {
		r.extend(off)
		r.data = append(r.data, b...)
		return end < r.limit
	}
	for len(b) > 0 {
		if off/digestBlock != r.block {
			r.finishBlock()
			r.block = off / digestBlock
		}
		n := copy(r.data[off%digestBlock:], b)
		off, b = off+uint64(n), b[n:]
	}
	return end < r.limit
}

// extend adds the zeros of a hole that ends at off.
func (r *reader) extend(off uint64) {
	r.data = append(r.data, make([]byte, off-min(off, uint64(len(r.data))))...)
}

func (r *reader) finishBlock() {
	if !bytes.Equal(r.data, zeroBlock[:]) {
		r.digest.Write(binary.BigEndian.AppendUint64(nil, r.block))
		r.digest.Write(r.data)
		clear(r.data)
	}
}

// result returns the content or its digest. r may be nil.
func (r *reader) result() []byte {
	switch {
	case r == nil:
		return nil
	case r.digest != nil:
		r.finishBlock()
		return r.digest.Sum(nil)
	}
	r.extend(min(r.size, r.limit))
	return r.data
}

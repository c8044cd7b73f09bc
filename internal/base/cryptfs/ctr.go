package cryptfs

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"math/bits"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// CTR is AES-256-CTR with random access, for data that is written only once. Its key stream is that
// of cipher.NewCTR, which does not use the vector AES instructions and is several times slower.
// It may be used concurrently.
type CTR struct {
	block cipher.Block
	wide  *wideCTR // nil if the processor lacks the instructions
}

// NewCTR returns the cipher for a key.
func NewCTR(key secret.Key) *CTR { return &CTR{key.Block(), newWideCTR(key)} }

// XOR encrypts or decrypts src into dst, which must be the same memory or not overlap. It uses the
// key stream of iv from the byte at on, which must be a multiple of the block size.
func (c *CTR) XOR(dst, src []byte, iv [aes.BlockSize]byte, at uint64) {
	dst = dst[:len(src)]
	high, low := binary.BigEndian.Uint64(iv[:]), binary.BigEndian.Uint64(iv[8:])
	skip := func(n uint64) {
		var carry uint64
		low, carry = bits.Add64(low, n/aes.BlockSize, 0)
		high += carry
	}
	skip(at)
	done := c.wide.xor(dst, src, high, low)
	if done == len(src) {
		return
	}
	skip(uint64(done))
	counter := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, aes.BlockSize), high), low)
	cipher.NewCTR(c.block, counter).XORKeyStream(dst[done:], src[done:])
}

package cryptfs

import (
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// SectorSize is the data unit of XTS, in bytes. A disk writes such a sector completely or not at all.
const SectorSize = 512

const blockSize = 16 // of AES

// A Cipher is XTS-AES-256 (IEEE 1619) with the sector's number as the tweak, like aes-xts-plain64
// in dm-crypt. It may be used concurrently.
//
// The standard library has no XTS, and golang.org/x/crypto/xts is too slow for production disks. So on
// amd64 whole sectors are encrypted in assembly; xts_amd64.s says more.
type Cipher struct {
	data, tweak cipher.Block
	fast        *accelerator // nil if this processor has none
}

// NewCipher derives the two keys of XTS from key, which must not be used for another file.
func NewCipher(key secret.Key) *Cipher {
	return newCipher(key.Derive("xts data"), key.Derive("xts tweak"))
}

func newCipher(data, tweak secret.Key) *Cipher {
	return &Cipher{data: data.Block(), tweak: tweak.Block(), fast: newAccelerator(data, tweak)}
}

// Encrypt encrypts consecutive sectors, starting with the sector numbered first. The last one may be
// shorter, but must be a multiple of 16 bytes. dst and src must overlap entirely or not at all.
func (c *Cipher) Encrypt(dst, src []byte, first uint64) { c.crypt(dst, src, first, false) }

// Decrypt reverses Encrypt.
func (c *Cipher) Decrypt(dst, src []byte, first uint64) { c.crypt(dst, src, first, true) }

func (c *Cipher) crypt(dst, src []byte, sector uint64, decrypt bool) {
	if n := len(src) &^ (SectorSize - 1); n > 0 && c.fast != nil {
		c.fast.crypt(dst[:n], src[:n], sector, decrypt)
		dst, src, sector = dst[n:], src[n:], sector+uint64(n/SectorSize)
	}
	for ; len(src) > 0; sector++ {
		n := min(len(src), SectorSize)
		c.cryptSector(dst[:n], src[:n], sector, decrypt)
		dst, src = dst[n:], src[n:]
	}
}

func (c *Cipher) cryptSector(dst, src []byte, sector uint64, decrypt bool) {
	le := binary.LittleEndian
	first := make([]byte, blockSize)
	le.PutUint64(first, sector)
	c.tweak.Encrypt(first, first)
	var tweaks [SectorSize]byte
	for i, lo, hi := 0, le.Uint64(first), le.Uint64(first[8:]); i < len(src); i += blockSize {
		le.PutUint64(tweaks[i:], lo)
		le.PutUint64(tweaks[i+8:], hi)
		lo, hi = lo<<1^0x87&-(hi>>63), hi<<1|lo>>63 // multiplies by x in GF(2^128)
	}
	subtle.XORBytes(dst, src, tweaks[:])
	for b := dst; len(b) > 0; b = b[blockSize:] {
		if decrypt {
			c.data.Decrypt(b, b)
		} else {
			c.data.Encrypt(b, b)
		}
	}
	subtle.XORBytes(dst, dst, tweaks[:])
}

//go:build !purego

package cryptfs

import (
	"encoding/binary"
	"math/bits"

	"github.com/klauspost/cpuid/v2"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// roundKeys is an expanded AES-256 key.
type roundKeys [15][4]uint32

// accelerator encrypts whole sectors with the processor's AES instructions.
type accelerator struct {
	encrypt, decrypt, tweak roundKeys
	wide                    bool // the processor encrypts two blocks per instruction
}

func newAccelerator(data, tweak secret.Key) *accelerator {
	if !cpuid.CPU.Supports(cpuid.AESNI, cpuid.CLMUL, cpuid.AVX) {
		return nil
	}
	a := &accelerator{encrypt: expand(data), tweak: expand(tweak), wide: cpuid.CPU.Supports(cpuid.VAES, cpuid.VPCLMULQDQ, cpuid.AVX2)}
	for i := range a.decrypt { // the equivalent inverse cipher of FIPS 197, section 5.3.5
		a.decrypt[i] = a.encrypt[14-i]
		if i > 0 && i < 14 {
			invMixColumns(&a.decrypt[i])
		}
	}
	return a
}

// expand is the key expansion of FIPS 197, section 5.2, on little-endian words.
func expand(key secret.Key) (k roundKeys) {
	for i := range 8 {
		k[i/4][i%4] = binary.LittleEndian.Uint32(key[4*i:])
	}
	for i := 8; i < 4*len(k); i++ {
		w := k[(i-1)/4][(i-1)%4]
		switch i % 8 {
		case 0:
			w = bits.RotateLeft32(subWord(w), -8) ^ 1<<(i/8-1)
		case 4:
			w = subWord(w)
		}
		k[i/4][i%4] = k[i/4-2][i%4] ^ w
	}
	return k
}

// crypt needs at least one sector, and slices of equal length.
func (a *accelerator) crypt(dst, src []byte, first uint64, decrypt bool) {
	const most = 512 // sectors per call, because the runtime cannot preempt assembly
	for len(src) > 0 {
		n := min(len(src)/SectorSize, most)
		switch {
		case decrypt && a.wide:
			decrypt256(&a.decrypt, &a.tweak, &dst[0], &src[0], n, first)
		case decrypt:
			decrypt128(&a.decrypt, &a.tweak, &dst[0], &src[0], n, first)
		case a.wide:
			encrypt256(&a.encrypt, &a.tweak, &dst[0], &src[0], n, first)
		default:
			encrypt128(&a.encrypt, &a.tweak, &dst[0], &src[0], n, first)
		}
		dst, src, first = dst[n*SectorSize:], src[n*SectorSize:], first+most
	}
}

func subWord(w uint32) uint32

//go:noescape
func invMixColumns(key *[4]uint32)

//go:noescape
func encrypt128(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)

//go:noescape
func decrypt128(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)

//go:noescape
func encrypt256(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)

//go:noescape
func decrypt256(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)

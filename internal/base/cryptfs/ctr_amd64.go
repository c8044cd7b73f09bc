//go:build !purego

package cryptfs

import (
	"crypto/aes"
	"math"

	"github.com/klauspost/cpuid/v2"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// wideCTR encrypts two blocks per instruction.
type wideCTR struct{ keys roundKeys }

func newWideCTR(key secret.Key) *wideCTR {
	if !cpuid.CPU.Supports(cpuid.AESNI, cpuid.VAES, cpuid.AVX2) {
		return nil
	}
	return &wideCTR{expand(key)}
}

// xor processes whole batches from the start of src, and returns their length. It does nothing if w
// is nil, or if the low half of the counter would overflow.
func (w *wideCTR) xor(dst, src []byte, high, low uint64) (done int) {
	const batch = 16 * aes.BlockSize
	const most = 1024 // batches per call, because the runtime cannot preempt assembly
	if w == nil || low > math.MaxUint64-uint64(len(src)/aes.BlockSize) {
		return 0
	}
	for len(src)-done >= batch {
		n := min((len(src)-done)/batch, most)
		ctr256(&w.keys, &dst[done], &src[done], n, high, low+uint64(done/aes.BlockSize))
		done += n * batch
	}
	return done
}

//go:noescape
func ctr256(keys *roundKeys, dst, src *byte, batches int, high, low uint64)

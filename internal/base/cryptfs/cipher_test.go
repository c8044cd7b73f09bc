package cryptfs

import (
	"bytes"
	"crypto/aes"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/crypto/xts"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// implementations returns c with each implementation, or nil for one that cannot run here.
func implementations(c *Cipher) map[string]*Cipher {
	all := map[string]*Cipher{"portable": {data: c.data, tweak: c.tweak}, "aesni": nil, "vaes": nil}
	for name, fast := range accelerators(c.fast) {
		all[name] = &Cipher{data: c.data, tweak: c.tweak, fast: fast}
	}
	return all
}

const lacksInstructions = "not applicable: this processor or build lacks the instructions"

// forEachImplementation runs test as a subtest for each implementation, with its constructor.
func forEachImplementation(t *testing.T, test func(*testing.T, func(data, tweak secret.Key) *Cipher)) {
	for name, c := range implementations(NewCipher(secret.NewKey())) {
		t.Run(name, func(t *testing.T) {
			if c == nil {
				t.Skip(lacksInstructions)
			}
			test(t, func(data, tweak secret.Key) *Cipher { return implementations(newCipher(data, tweak))[name] })
		})
	}
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8(secret.NewKey()).Read(b) // never fails
	return b
}

// This is vector 10 of IEEE 1619, of which the first and last 32 bytes are compared.
func TestCipherMatchesTheStandard(t *testing.T) {
	key, _ := hex.DecodeString("27182818284590452353602874713526624977572470936999595749669676273141592653589793238462643383279502884197169399375105820974944592")
	forEachImplementation(t, func(t *testing.T, newCipher func(data, tweak secret.Key) *Cipher) {
		c := newCipher(secret.Key(key), secret.Key(key[32:]))
		b := make([]byte, SectorSize)
		for i := range b {
			b[i] = byte(i)
		}
		c.Encrypt(b, b, 0xff)
		if got := hex.EncodeToString(slices.Concat(b[:32], b[480:])); got != "1c3b3a102f770386e4836c99e370cf9bea00803f5e482357a4ae12d414a3e63b773dad38014bd2092fa755c824bb5e54c4f36ffda9fcea70b9c6e693e148c151" {
			t.Errorf("got %s", got)
		}
	})
}

func TestCipherMatchesTheLibrary(t *testing.T) { forEachImplementation(t, matchesTheLibrary) }

func matchesTheLibrary(t *testing.T, newCipher func(data, tweak secret.Key) *Cipher) {
	for _, size := range []int{16, 48, 512, 528, 1024, 4096, 4096 + 496, 600 << 10} {
		for _, first := range []uint64{0, 1<<32 - 1, rand.Uint64N(1 << 63)} {
			data, tweak, plain := secret.NewKey(), secret.NewKey(), noise(size + 1)[1:]
			library, err := xts.NewCipher(aes.NewCipher, slices.Concat(data[:], tweak[:]))
			if err != nil {
				t.Fatal(err)
			}
			want := make([]byte, size, size+SectorSize)
			for at := 0; at < size; at += SectorSize {
				library.Encrypt(want[at:], plain[at:min(at+SectorSize, size)], first+uint64(at/SectorSize))
			}
			c := newCipher(data, tweak)
			got := make([]byte, cap(want)) // the bytes after the end must stay zero
			if c.Encrypt(got, plain, first); !bytes.Equal(got, want[:cap(want)]) {
				t.Errorf("it encrypts %d bytes at sector %d wrongly", size, first)
			}
			if c.Decrypt(got, got[:size], first); !bytes.Equal(got[:size], plain) {
				t.Errorf("it decrypts %d bytes at sector %d wrongly", size, first)
			}
		}
	}
}

func BenchmarkCipher(b *testing.B) {
	page := noise(4096)
	run := func(name string, encrypt func(dst, src []byte, first uint64)) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(page)))
			for b.Loop() {
				encrypt(page, page, 8)
			}
		})
	}
	for name, c := range implementations(NewCipher(secret.NewKey())) {
		if c != nil {
			run(name, c.Encrypt)
		}
	}
	library, err := xts.NewCipher(aes.NewCipher, noise(64))
	if err != nil {
		b.Fatal(err)
	}
	run("library", library.Encrypt)
}

package cryptfs

import (
	"bytes"
	"crypto/cipher"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

func FuzzCTREqualsTheStandardLibrary(f *testing.F) {
	fuzzCTR(f, func(key secret.Key) *CTR { return &CTR{block: key.Block()} })
}

func FuzzWideCTREqualsTheStandardLibrary(f *testing.F) {
	if NewCTR(secret.NewKey()).wide == nil {
		f.Skip(lacksInstructions)
	}
	fuzzCTR(f, NewCTR)
}

func fuzzCTR(f *testing.F, newCTR func(secret.Key) *CTR) {
	ones := bytes.Repeat([]byte{0xff}, 15)
	for _, iv := range [][]byte{[]byte("0123456789abcdef"), ones, append(make([]byte, 8), ones[:7]...), append(ones[:15:15], 0xf0)} {
		for _, n := range []uint32{0, 1, 255, 256, 257, 4096, 600_001} {
			f.Add(iv, uint16(0), n)
			f.Add(iv, uint16(n%300+1), n)
		}
	}
	f.Fuzz(func(t *testing.T, start []byte, blocks uint16, n uint32) {
		var iv [16]byte
		copy(iv[:], start)
		key, at := secret.NewKey(), 16*int(blocks)
		plain := bytes.Repeat([]byte("a text "), (at+int(n%(1<<20)))/7+1)[:at+int(n%(1<<20))]
		want := make([]byte, len(plain))
		cipher.NewCTR(key.Block(), iv[:]).XORKeyStream(want, plain)
		c := newCTR(key)
		got := make([]byte, len(plain)-at+1) // the last byte must stay zero
		if c.XOR(got, plain[at:], iv, uint64(at)); !bytes.Equal(got, append(want[at:len(want):len(want)], 0)) {
			t.Fatal("wrong ciphertext")
		}
		got = got[:len(got)-1]
		if c.XOR(got, got, iv, uint64(at)); !bytes.Equal(got, plain[at:]) {
			t.Fatal("wrong plaintext in place")
		}
	})
}

func BenchmarkCTR(b *testing.B) {
	key, data := secret.NewKey(), make([]byte, 256<<10)
	for name, c := range map[string]*CTR{"best": NewCTR(key), "portable": {block: key.Block()}} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				c.XOR(data, data, [16]byte{}, 0)
			}
		})
	}
}

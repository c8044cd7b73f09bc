package shards

import (
	"bytes"
	"testing"

	"github.com/redoubt-dr/redoubt/target/segment"
)

func FuzzPartRequest(f *testing.F) {
	want := partRequest{id: segment.ID{Group: "shop", UUID: "9a1c", Epoch: 1, Ordinal: 2, Shard: 3, CRC: 4}, sum: 5, off: 6, n: 7}
	valid := want.encode()
	if got, err := decodePartRequest(valid); err != nil || got != want {
		f.Fatalf("decoded %+v, %v; want %+v", got, err, want)
	}
	f.Add(valid)
	f.Add(valid[:partRequestFixed+1])
	f.Add(valid[:partRequestFixed-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodePartRequest(b); err == nil && !bytes.Equal(r.encode(), b) {
			t.Fatalf("%x decodes to %+v, which encodes to %x", b, r, r.encode())
		}
	})
}

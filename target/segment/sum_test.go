package segment

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// putChunked stores s with another chunk size, and computes the checksums as the format's
// description says.
func putChunked(t *testing.T, l *Log, s *Shard, size int) {
	t.Helper()
	h := newHeader(s)
	h.Len -= uint32(4 * len(h.Chunks))
	h.ChunkSize, h.Chunks = uint32(size), nil
	for chunk := range slices.Chunk(s.Data, size) {
		seed := redoubt.ChecksumUpdate(s.ID.bind(), []byte{byte(len(h.Chunks)), 0, 0, 0})
		h.Chunks = append(h.Chunks, redoubt.ChecksumUpdate(seed, chunk))
		h.Len += 4
	}
	if err := l.submit(t.Context(), &request{h: h, head: s.Head, data: s.Data}); err != nil {
		t.Fatal(err)
	}
}

// Records with the present chunk size, and with that of earlier versions, can be read, summed
// and put again.
func TestChunkSizes(t *testing.T) {
	rng, fs := seeded.Rand(t), newFS(t)
	l := open(t, fs)
	var all []*Shard
	for _, size := range []int{chunkSize, 64 << 10} {
		for _, n := range []int{1, chunkSize, 64 << 10, 200_001} {
			s := shard(rng, "g", uint64(len(all)))
			s.Data = random(rng, n)
			putChunked(t, l, s, size)
			all = append(all, s)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = open(t, fs)
	for _, s := range all {
		check(t, l, s, rng)
		put(t, l, s)
		sum, err := l.Sum(s.ID)
		if want := redoubt.Checksum(s.Data); err != nil || sum != want {
			t.Fatalf("the sum of %d bytes is %08x, %v; want %08x", len(s.Data), sum, err, want)
		}
		if p, err := l.ReadPartOf(s.ID, sum, 0, 1); err != nil || !bytes.Equal(p.Data, s.Data[:1]) {
			t.Fatalf("read with the right sum: %v", err)
		}
		if _, err := l.ReadPartOf(s.ID, sum+1, 0, 1); !errors.Is(err, redoubt.ErrState) {
			t.Fatalf("read with a wrong sum: %v", err)
		}
	}
}

package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// BenchmarkIngest measures how fast incompressible writes of 64 KiB are committed on
// three nodes of this machine, from a journal through TLS. To ship 512 MiB:
//
//	go test ./target -run '^$' -bench Ingest -benchtime 8192x
func BenchmarkIngest(b *testing.B) {
	rng := seeded.Rand(b)
	s := newSite(b, 3)
	src := newSource(b, s, rng)
	src.maxDelta = 4 << 20
	data := make([]byte, 64<<10)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	for i := range b.N {
		data[i%len(data)]++
		off := uint64(rng.IntN(16)) * uint64(len(data))
		noErr(b, src.j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: off, Len: uint64(len(data))}, Data: data, CRC: redoubt.Checksum(data)}}))
	}
	b.SetBytes(int64(len(data)))
	b.ResetTimer()
	stop := src.run()
	src.shipped()
	b.StopTimer()
	noErr(b, stopped(stop()))
	st := s.owner(src.group).store.Stats()
	b.ReportMetric(float64(st.Segments), "segments")
	b.ReportMetric(float64(st.Degraded), "degraded")
	b.ReportMetric(float64(st.Log.Puts), "owner-puts")
	b.ReportMetric(float64(st.Log.Syncs), "owner-syncs")
}

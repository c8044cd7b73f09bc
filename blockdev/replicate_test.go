package blockdev

import (
	"bytes"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// A replica reuses the memory of a batch, but not before the batch is applied.
func TestReplicaReusesChunks(t *testing.T) {
	const batches, size = 2, largeChunk / 16
	r := newRig(t, GroupOptions{ApplyInterval: time.Hour}, nil, batches*largeChunk)
	defer r.close(t)
	var want []byte
	for range batches {
		var ws []redoubt.Write
		for range 13 {
			lsn := redoubt.LSN(1 + len(want)/size)
			data := bytes.Repeat([]byte{byte(lsn)}, size)
			ws = append(ws, redoubt.Write{LSN: lsn, Time: 1, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: uint64(len(want)), Len: size}, Data: data, CRC: redoubt.Checksum(data)})
			want = append(want, data...)
		}
		noErrors(t, r.g.Replicate(1, ws))
		clear(ws[0].Data)
	}
	got := make([]byte, len(want))
	noErrors(t, r.g.Drain(t.Context()), r.g.ReadCurrent(1, got, 0))
	if !bytes.Equal(got, want) {
		t.Error("the disk differs from the writes")
	}
	r.g.chunks.mu.Lock()
	defer r.g.chunks.mu.Unlock()
	if len(r.g.chunks.free) == 0 {
		t.Error("no chunk is free for the next batch")
	}
}

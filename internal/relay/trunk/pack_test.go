package trunk

import (
	"bytes"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// The ring wraps within pieces, pieces are lost with connections, and the level changes.
func TestIndexAndRingStayInStep(t *testing.T) {
	rng := seeded.Rand(t)
	stock := noise(rng, 40*blockSize)
	for _, slots := range []int64{0, 1, 7, 30} {
		r, k := newRing(vfs.NewMem(), "/rings", slots*blockSize), packer{index: &index{}}
		k.index.resume(r.ringState)
		d, z, shared := newDeflater(), &inflater{}, 0
		for i := range 400 {
			p := &piece{data: noise(rng, 1+rng.IntN(100))}
			for at := rng.IntN(40); len(p.blocks) < i%15; at = (at + rng.IntN(3)) % 40 {
				data := stock[at*blockSize:][:blockSize]
				p.blocks, p.data = append(p.blocks, block{len(p.data), fingerprintOf(data)}), append(p.data, data...)
			}
			packed, n := k.pack(p)
			if shared += n; rng.IntN(10) == 0 {
				k.index.resume(r.ringState)
				continue
			}
			if i%100 == 90 {
				d.enc, d.gauge.level = nil, zstd.SpeedFastest+zstd.EncoderLevel(i/100)
			}
			f, err := d.frame(1, packed)
			if err == nil {
				_, packed, err = z.piece(f)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got, err := unpack(make([]byte, maxPiece), packed, r); err != nil || !bytes.Equal(got, p.data) {
				t.Fatalf("%d slots, piece %d differs: %v", slots, i, err)
			}
		}
		if used := r.fs.(*vfs.Mem).Used(); (shared > 0) != (slots > 0) || used > slots*blockSize || len(k.index.slots) > int(slots) {
			t.Errorf("%d slots: %d bytes shared, %d on disk, %d keys", slots, shared, used, len(k.index.slots))
		}
	}
}

func TestLevelFollowsTheBottleneck(t *testing.T) {
	g := newDeflater().gauge
	for _, c := range []struct {
		what               string
		all, busy, stalled time.Duration
		want               zstd.EncoderLevel
	}{
		{"little to do", 20, 1, 0, zstd.SpeedBetterCompression},
		{"still little", 20, 1, 0, zstd.SpeedBetterCompression},
		{"a slow link", 20, 1, 18, zstd.SpeedBestCompression},
		{"a slow processor", 20, 18, 0, zstd.SpeedBetterCompression},
		{"soon after that", 20, 1, 18, zstd.SpeedBetterCompression},
		{"later", 20, 1, 18, zstd.SpeedBestCompression},
	} {
		g.busy, g.stalled = c.busy*time.Second, c.stalled*time.Second
		if g.shift(g.since.Add(c.all * time.Second)); g.level != c.want {
			t.Errorf("%s: %s", c.what, g.level)
		}
	}
}

// FuzzPiece takes the input as a frame, as a packed piece, and as an expanded one.
func FuzzPiece(f *testing.F) {
	packed := append(wire.AppendUvarints(nil, blockSize*spanKinds+spanNew), make([]byte, blockSize)...)
	fr, _ := newDeflater().frame(1, packed)
	f.Add(fr.body)
	f.Add(wire.AppendUvarints(packed, blockSize*spanKinds+spanKnown, 0, 0))
	f.Add(wire.AppendUvarints(nil, 1<<30, 1, 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		in := &inbound{ring: newRing(vfs.NewMem(), "/rings", 2*blockSize)}
		in.exits = map[uint64]*exit{1: {in: in}}
		_ = in.piece(&inflater{}, make([]byte, maxPiece), frame{frameFirstPiece, b})
		_, _ = unpack(make([]byte, maxPiece), b, in.ring)
		if _ = (&exit{in: in}).gather(b); in.held > 2*maxWeight {
			t.Errorf("%d bytes are held", in.held)
		}
	})
}

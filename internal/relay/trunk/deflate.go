package trunk

import (
	"bytes"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// history is how far back, in bytes, zstd finds matches: over all lanes.
const history = 8 << 20

// deflater compresses all pieces as one stream, flushed after each, so that a small piece
// shrinks as well as a large one.
type deflater struct {
	enc   *zstd.Encoder
	out   bytes.Buffer
	gauge gauge
}

func newDeflater() *deflater {
	return &deflater{gauge: gauge{level: zstd.SpeedDefault, since: time.Now()}}
}

// frame returns that of a packed piece, which is good until the next call.
func (d *deflater) frame(lane uint64, packed []byte) (f frame, err error) {
	f.typ = framePiece
	if d.gauge.shift(time.Now()) || d.enc == nil {
		f.typ = frameFirstPiece
		d.enc, err = zstd.NewWriter(&d.out, zstd.WithEncoderLevel(d.gauge.level), zstd.WithWindowSize(history),
			zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithAllLitEntropyCompression(true))
		if err != nil {
			return f, err
		}
	}
	began := time.Now()
	d.out.Reset()
	d.out.Write(wire.AppendUvarints(d.out.AvailableBuffer(), lane, uint64(len(packed))))
	if _, err = d.enc.Write(packed); err == nil {
		err = d.enc.Flush()
	}
	d.gauge.busy += time.Since(began)
	f.body = d.out.Bytes()
	return f, err
}

// gauge chooses the level of compression by where the writer's time goes.
type gauge struct {
	level   zstd.EncoderLevel
	since   time.Time
	busy    time.Duration // compressing
	stalled time.Duration // waiting for the link or the relay's limit
	barred  time.Time     // no step up before: each step costs the history
}

// shift reports whether the level has changed. The strongest is five times as slow as the one
// below, and so only for a link that is the bottleneck.
func (g *gauge) shift(now time.Time) bool {
	all, was := now.Sub(g.since), g.level
	switch {
	case all < time.Second:
		return false
	case g.busy > all/2 && g.stalled < all/4:
		g.level, g.barred = max(was-1, zstd.SpeedFastest), now.Add(30*time.Second)
	case g.busy < all/8 && now.After(g.barred) && (was < zstd.SpeedBetterCompression || g.stalled > all/2):
		g.level = min(was+1, zstd.SpeedBestCompression)
	}
	g.since, g.busy, g.stalled = now, 0, 0
	return g.level != was
}

// inflater undoes a deflater.
type inflater struct {
	dec *zstd.Decoder // without concurrency it has no goroutine, and needs no Close
	in  bytes.Reader
	out [maxPacked]byte
}

// piece returns the packed piece of a frame, which is good until the next call.
func (z *inflater) piece(fr frame) (lane uint64, packed []byte, err error) {
	f := wire.Fields{Rest: fr.body}
	lane, packed = f.Uvarint(), z.out[:f.Int(maxPacked)]
	z.in.Reset(f.Rest)
	switch {
	case z.dec == nil:
		z.dec, err = zstd.NewReader(&z.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(history), zstd.WithDecoderLowmem(false))
	case fr.typ == frameFirstPiece:
		err = z.dec.Reset(&z.in)
	}
	if err == nil {
		_, err = io.ReadFull(z.dec, packed)
	}
	if err != nil || z.in.Len() > 0 {
		return 0, nil, wire.BadFrame("data from the relay does not decompress to the expected %d bytes: %v", len(packed), err)
	}
	return lane, packed, f.Err()
}

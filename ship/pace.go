package ship

import (
	"bufio"
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Pacer holds a Sender's deltas to a rate that may change at any time. It is called concurrently.
type Pacer interface {
	// Rate returns the bytes a second that the Sender can expect at present; 0: no limit.
	Rate() int64
	// Wait returns when n bytes may go on the wire, or with the cause of ctx.
	Wait(ctx context.Context, n int64) error
}

// rate is that of the Pacer, 0 without one.
func (s *Sender) rate() int64 {
	if s.o.Pacer == nil {
		return 0
	}
	return s.o.Pacer.Rate()
}

// nextDelta returns the codec and the size of the delta to come. Under a limit it is what
// passes in half a second: no write of it is safe before all of it has arrived.
func (s *Sender) nextDelta() (codec Codec, most int) {
	codec, _ = s.meter.state()
	if most = s.o.MaxDelta; s.o.Memory != nil {
		most = min(most, max(s.o.Memory()/s.o.Window, blockTarget))
	}
	rate := s.rate()
	if rate == 0 {
		return codec, most
	}
	if s.o.Codec == CodecAuto && rate < slowLink {
		codec = CodecZstd
	}
	return codec, int(min(int64(most), max(rate/2, blockTarget)))
}

// writeDelta sends a delta whose checksum is sum. Under a limit that may take minutes,
// so it travels in pieces, between which heartbeats pass.
func (x *session) writeDelta(sum uint32, parts [][]byte) error {
	if x.s.rate() == 0 {
		return x.explain(x.conn.SendSummed(frameDelta, sum, parts...))
	}
	w := bufio.NewWriterSize(pacedWriter{x}, maxPiece)
	if err := wire.WriteSummed(w, frameDelta, sum, parts...); err != nil {
		return err
	}
	return w.Flush()
}

// A piece is what passes in a twentieth of a second, within these bounds.
const (
	minPiece = 1400
	maxPiece = 64 << 10
)

// pacedWriter writes piece by piece, as the Pacer allows.
type pacedWriter struct{ x *session }

func (w pacedWriter) Write(p []byte) (done int, err error) {
	x := w.x
	for done < len(p) {
		n := min(len(p)-done, maxPiece)
		if rate := x.s.rate(); rate > 0 {
			n = int(min(int64(n), max(rate/20, minPiece)))
		}
		cost := n + wire.HeaderLen
		if c, ok := x.conn.Conn.(interface{ WireSize(int) int }); ok {
			cost = c.WireSize(cost)
		}
		if err := x.s.o.Pacer.Wait(x.ctx, int64(cost)); err != nil {
			return done, err
		}
		if err := x.write(framePiece, p[done:done+n]); err != nil {
			return done, err
		}
		done += n
	}
	return done, nil
}

// pieces reads the bytes of a frame that comes in pieces, and takes what comes between them.
type pieces struct {
	in     *inbound
	frames wire.Reader
	left   []byte
}

// assemble takes the delta whose first piece r has read.
func (in *inbound) assemble(r wire.Reader, first []byte) error {
	buf := make([]byte, maxPiece)
	p := &pieces{in: in, left: first, frames: wire.Reader{R: r.R, Max: maxPiece, Take: func(n int) []byte { return buf[:n] }}}
	r.R = p
	typ, b, err := r.Next()
	switch {
	case err != nil:
		return err
	case typ != frameDelta || len(p.left) > 0:
		return wire.BadFrame("the received fragments do not form one batch of writes")
	}
	return in.delta(b, r.Sum)
}

func (p *pieces) Read(b []byte) (int, error) {
	for len(p.left) == 0 {
		typ, body, err := p.frames.Next()
		switch {
		case err != nil:
		case typ == framePiece:
			p.left = body
		case typ == frameHeartbeat, typ == frameDelays:
			err = p.in.handleFrame(typ, body, p.frames.Sum)
		default:
			err = wire.BadFrame("unexpected message type %d between the fragments of a batch of writes", typ)
		}
		if err != nil {
			return 0, err
		}
	}
	n := copy(b, p.left)
	p.left = p.left[n:]
	return n, nil
}

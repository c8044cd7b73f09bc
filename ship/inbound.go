package ship

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// inbound is one connection at the receiver. read runs on the connection's own
// goroutine, sendAcks sends acks and heartbeats on another.
type inbound struct {
	r        *Receiver
	conn     *wire.Conn
	peer     pki.Identity
	hello    Hello
	welcome  Welcome
	stream   Stream
	sizes    map[redoubt.DiskID]uint64
	ctx      context.Context
	end      context.CancelCauseFunc
	ended    chan struct{}
	released chan struct{} // closed when the stream is closed and another may open

	redundancy redundancyReporter // nil if the sender is not told
	wholeSent  redoubt.LSN        // owned by sendAcks
	wholeKnown bool               // wholeSent is valid

	troubles []byte // as they were told last; owned by run, then by sendAcks

	delivered *delivered // nil unless the connection is a Delivery

	bodies *bodies // the memory of the frames; owned by read

	began bool
	next  redoubt.LSN // expected first LSN of the next delta

	mu      sync.Mutex
	acked   redoubt.Position // newest position that the sink has committed
	ackable bell.Bell        // acked has moved
}

// run serves the connection; the error says why it ended.
func (in *inbound) run() error {
	// When the stream is over for whatever reason, a blocked read must end; the
	// connection itself stays open for the error frame.
	stop := context.AfterFunc(in.ctx, func() { _ = in.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := in.readHello(); err != nil {
		return err
	}
	h := &in.hello
	if h.Warrant != nil {
		if err := in.takeWarrant(); err != nil {
			return err
		}
	}
	if err := checkHello(h); err != nil {
		return err
	}
	if err := mayAsk(in.peer, h); err != nil {
		return err
	}
	if err := in.sendTroubles(); err != nil {
		return err
	}
	if !h.Probe && in.delivered == nil {
		k := streamKey{group: h.Group, uuid: h.UUID, reverse: h.Reverse, peer: in.peer}
		if h.Life != nil {
			k.life = h.Life.ID
		}
		in.released = make(chan struct{})
		if err := in.r.supersede(in, k); err != nil {
			return err
		}
		defer in.r.release(in, k)
	}
	w, st, err := in.r.o.Sink.Hello(in.ctx, in.peer, *h)
	if err != nil {
		return err
	}
	if st != nil {
		defer st.Close()
		if err := in.admit(&w); err != nil {
			return err
		}
	}
	in.welcome, in.stream = w, st
	in.welcome.Accepted, in.welcome.Pieces = st != nil, st != nil
	if ws, ok := st.(redundancyReporter); ok && in.hello.Whole && !in.hello.Reverse {
		in.redundancy, in.welcome.Whole = ws, true
	}
	body, err := encodeJSON(in.welcome)
	if err != nil {
		return err
	}
	if err := in.conn.Send(frameWelcome, body); err != nil {
		return err
	}
	if st == nil {
		return nil
	}
	return in.receive()
}

func (in *inbound) admit(w *Welcome) error {
	if in.hello.Probe || w.Fenced || w.Redirect != "" {
		return &redoubt.Error{Op: "start replicating group", Object: string(in.hello.Group), Err: fmt.Errorf("internal error: the receiver agreed to accept writes although the sender only asked for status, or was told to stop writing or to use another node: %w", redoubt.ErrState)}
	}
	if in.delivered != nil {
		return mayWrite(pki.Identity{Role: pki.RoleSource, Name: in.hello.Source}, &in.hello, w)
	}
	return mayWrite(in.peer, &in.hello, w)
}

// beforeHello returns errPeerLeft if the sender has closed the connection, as one does that is stopped while it connects.
func beforeHello(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return errPeerLeft
	}
	return err
}

// readHello reads preface and Hello.
func (in *inbound) readHello() error {
	_ = in.conn.SetDeadline(time.Now().Add(helloTimeout))
	if in.ctx.Err() != nil {
		return context.Cause(in.ctx)
	}
	if err := in.conn.AnswerGreeting(); err != nil {
		return beforeHello(err)
	}
	typ, b, err := in.conn.Next()
	if err != nil {
		return beforeHello(err)
	}
	if typ != frameHello {
		return wire.BadFrame("received message type %d instead of the handshake request", typ)
	}
	if in.hello, err = wire.DecodeJSON[Hello](b); err != nil {
		return err
	}
	in.hello.From = in.hello.from(in.conn.Conn)
	_ = in.conn.SetDeadline(time.Time{})
	return in.ctx.Err()
}

func hostOf(a net.Addr) string {
	if host, _, err := net.SplitHostPort(a.String()); err == nil {
		return host
	}
	return a.String()
}

// receive reads until the stream ends, with sendAcks and the dirty extents beside it.
func (in *inbound) receive() error {
	in.sizes = map[redoubt.DiskID]uint64{}
	for _, list := range [][]redoubt.Disk{in.hello.Gone, in.hello.Disks} {
		for _, d := range list {
			in.sizes[d.ID] = d.Size
		}
	}
	if in.delivered != nil { // a disk may have grown since the run began
		for _, d := range in.welcome.Disks {
			in.sizes[d.ID] = max(in.sizes[d.ID], d.Size)
		}
	}
	if f, ok := in.stream.(follower); ok && (in.hello.Relayed || in.delivered != nil) {
		f.Follow(in.noteIfNewer)
	}
	var wg sync.WaitGroup
	spawn := func(fn func() error) {
		wg.Go(func() {
			if err := fn(); err != nil {
				in.end(err)
			}
		})
	}
	spawn(in.sendAcks)
	if in.welcome.Resync {
		spawn(in.sendDirty)
	}
	in.end(in.read())
	wg.Wait()
	return context.Cause(in.ctx)
}

// arrivalWatcher is a Stream that wants to know that its sender lives. On a full link, heartbeats can wait
// for seconds behind other bytes.
type arrivalWatcher interface {
	// BytesArrived is called at most once a second.
	BytesArrived()
}

// arrivals tells a watcher of the bytes that are read.
type arrivals struct {
	io.Reader
	watcher arrivalWatcher
	told    time.Time
}

func (a *arrivals) Read(p []byte) (int, error) {
	n, err := a.Reader.Read(p)
	if n > 0 && time.Since(a.told) >= time.Second {
		a.told = time.Now()
		a.watcher.BytesArrived()
	}
	return n, err
}

func (in *inbound) read() error {
	mem := &bodies{ctx: in.ctx, share: in.r.shares.enter(in.peer)}
	in.bodies = mem
	defer in.r.shares.leave(in.peer)
	defer mem.done()
	in.conn.Max, in.conn.Take = in.r.o.MaxDelta, mem.take
	in.conn.SetIdleTimeout(in.r.o.PeerTimeout, in.ctx.Done())
	if w, ok := in.stream.(arrivalWatcher); ok {
		in.conn.R = &arrivals{Reader: in.conn.R, watcher: w}
	}
	for {
		mem.done()
		typ, b, err := in.conn.Next()
		if err != nil {
			switch {
			case in.ctx.Err() != nil:
				return context.Cause(in.ctx)
			case errors.Is(err, io.EOF):
				return errPeerLeft
			}
			return err
		}
		if typ == framePiece && len(b) <= maxPiece {
			mem.done() // hold no memory while waiting for more
			err = in.assemble(in.conn.Reader, b)
		} else {
			err = in.handleFrame(typ, b, in.conn.Sum)
		}
		if err != nil {
			return err
		}
	}
}

func (in *inbound) handleFrame(typ uint8, b []byte, sum uint32) error {
	switch typ {
	case frameBegin:
		v, err := decodeNumbers(b, 1)
		if err != nil {
			return err
		}
		return in.begin(redoubt.LSN(v[0]))
	case frameHeartbeat:
		v, err := decodeNumbers(b, 3)
		if err != nil {
			return err
		}
		in.stream.Heartbeat(redoubt.LSN(v[0]), int64(v[1]), int64(v[2]))
		return nil
	case frameDelays:
		return in.takeDelays(b)
	case frameDelta:
		return in.delta(b, sum)
	case frameSeal:
		if in.delivered != nil && len(b) == SealLen {
			in.delivered.seal = b
			return nil
		}
	}
	return wire.Unexpected(typ)
}

func (in *inbound) begin(start redoubt.LSN) error {
	want := in.welcome.resume(in.hello.Epoch) + 1
	if continues := in.welcome.Resync || start == want; in.began || start == 0 || !continues {
		return &redoubt.Error{Op: "start replicating group", Object: string(in.hello.Group), Err: fmt.Errorf("the sender's stream of writes starts at LSN %d, but LSN %d was expected: %w", start, want, redoubt.ErrGap)}
	}
	if err := in.stream.Begin(start); err != nil {
		return err
	}
	in.began, in.next = true, start
	return nil
}

// delta checks one delta and hands it on. What was received before is not handed
// on again; what leaves a gap ends the stream. Neither changes anything.
func (in *inbound) delta(b []byte, sum uint32) error {
	if !in.began {
		return wire.BadFrame("the sender sent writes before announcing its first LSN")
	}
	d, err := Parse(b)
	if err != nil {
		return err
	}
	if err := checkDelta(d, sum, &in.hello, in.sizes); err != nil {
		return err
	}
	if in.delivered != nil {
		return in.takeSealed(d)
	}
	if d.Last < in.next {
		in.note(redoubt.Position{}) // repeats the newest ack
		return nil
	}
	if d.First != in.next {
		return &redoubt.Error{Op: "receive the writes of group", Object: string(d.Group), Err: fmt.Errorf("received LSNs %d to %d, but LSN %d was expected next: %w", d.First, d.Last, in.next, redoubt.ErrGap)}
	}
	in.next = d.Last + 1
	in.appendToSink(d)
	return nil
}

func (in *inbound) appendToSink(d *Delta) {
	d.mem = in.bodies.last
	in.stream.Append(d, func(p redoubt.Position, err error) {
		if err != nil {
			in.end(err)
			return
		}
		in.note(p)
	})
}

// note remembers the newest committed position for sendAcks. It may be called after
// the end.
func (in *inbound) note(p redoubt.Position) {
	in.mu.Lock()
	if p.LSN > in.acked.LSN {
		in.acked = p
	}
	in.mu.Unlock()
	in.ackable.Ring()
}

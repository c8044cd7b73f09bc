package blockdev

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// farFrom is where the remote part of a farBacking begins.
const farFrom = 4 << 20

var (
	errTestUnreachable = &redoubt.UnreadableError{Nodes: []redoubt.NodeID{"t2"}, Err: redoubt.ErrUnavailable}
	errTestLost        = &redoubt.UnreadableError{Lost: true, Err: redoubt.ErrUnavailable}
)

// farBacking gets everything from farFrom on from another computer.
type farBacking struct {
	*memBacking
	network  atomic.Pointer[func(ctx context.Context, off uint64) error] // nil while it works
	attempts atomic.Int32
}

func (b *farBacking) IsRemote(e redoubt.Extent) bool { return e.End() > farFrom }

func (b *farBacking) ReadLocal(p []byte, off uint64) (func(context.Context) (bool, error), error) {
	if err := b.ReadAt(p, off); !b.IsRemote(redoubt.Extent{Off: off, Len: uint64(len(p))}) {
		return nil, err
	}
	return func(ctx context.Context) (bool, error) {
		b.attempts.Add(1)
		if network := b.network.Load(); network != nil {
			return false, (*network)(ctx, off)
		}
		return false, nil
	}, nil
}

func (b *farBacking) failWith(err error) {
	b.network.Store(new(func(context.Context, uint64) error { return err }))
}

// hang makes attempts last until they are interrupted, or until resume is called.
func (b *farBacking) hang() (resume func()) {
	over := make(chan struct{})
	b.network.Store(new(func(ctx context.Context, _ uint64) error {
		select {
		case <-over:
			return nil
		case <-ctx.Done():
			return errTestUnreachable
		}
	}))
	return func() { close(over) }
}

func (b *farBacking) awaitAttempts(t *testing.T, n int32) {
	t.Helper()
	(&movingDisk{T: t}).until("the attempts to read", func() bool { return b.attempts.Load() >= n })
}

// makeFar reopens a rig over a farBacking that is filled with sevens.
func makeFar(t failer, r *rig) *farBacking {
	b := &farBacking{memBacking: r.disks[0]}
	r.close(t)
	copy(b.now, bytes.Repeat([]byte{7}, len(b.now)))
	r.wrap = func(*memBacking) Backing { return b }
	r.open(t)
	return b
}

func serveFar(t *testing.T, o ServerOptions) (*served, *farBacking) {
	r := newRig(t, GroupOptions{AwaitUnreachable: true}, nil, movingSize)
	b := makeFar(t, r)
	return serve(t, o, r), b
}

func (c *client) expectSevens(n int) (cookie uint64) {
	c.t.Helper()
	cookie, errno, data := c.answer(n)
	if errno != 0 || !bytes.Equal(data, bytes.Repeat([]byte{7}, n)) {
		c.t.Fatalf("read %d has error %d, or the wrong data", cookie, errno)
	}
	return cookie
}

func TestReadWaitsForUnreachableData(t *testing.T) {
	sv, b := serveFar(t, ServerOptions{})
	b.failWith(errTestUnreachable)
	c := sv.client(t, "d1")
	c.send(header(0, cmdRead, 1, farFrom, 4096))
	b.awaitAttempts(t, 2)
	sv.g.waits.mu.Lock()
	for w := range sv.g.waits.all {
		w.since = w.since.Add(-slowRemoteRead)
	}
	sv.g.waits.mu.Unlock()
	if w := sv.g.Waiting(); w.Requests != 1 || !slices.Equal(w.Nodes, errTestUnreachable.Nodes) {
		t.Errorf("waiting: %+v", w)
	}
	if err := sv.g.ReadCurrent(1, make([]byte, 512), farFrom); !redoubt.IsUnreachable(err) {
		t.Errorf("a read that is not a client's: %v", err)
	}
	b.network.Store(nil)
	c.expectSevens(4096)
	(&movingDisk{T: t}).until("the end of the wait", func() bool { return sv.g.Waiting().Requests == 0 })
}

func TestLostDataFailsAlone(t *testing.T) {
	sv, b := serveFar(t, ServerOptions{})
	b.failWith(errTestLost)
	c := sv.client(t, "d1")
	for _, step := range []struct {
		typ   uint16
		off   uint64
		n     uint32
		errno uint32
	}{
		{cmdRead, farFrom, 512, errIO},
		{cmdWrite, farFrom + 1, 100, errIO}, // The rest of the sector is unknown.
		{cmdRead, 0, 512, 0},
		{cmdWrite, farFrom - 100, 612, 0}, // It needs only the rest of a local sector.
		{cmdRead, farFrom, 512, 0},
	} {
		var payload []byte
		if step.typ == cmdWrite {
			payload = make([]byte, step.n)
		}
		if errno, _ := c.do(0, step.typ, step.off, step.n, payload); errno != step.errno {
			t.Errorf("%+v has error %d", step, errno)
		}
	}
}

func TestRemoteReadsHoldUpNothingElse(t *testing.T) {
	for name, o := range map[string]ServerOptions{"with buffers": {}, "without buffers": {ReadMemory: 1}} {
		t.Run(name, func(t *testing.T) {
			sv, b := serveFar(t, o)
			resume := b.hang()
			c, other := sv.client(t, "d1"), sv.client(t, "d1")
			const reads = 128
			for i := range uint64(reads) {
				c.send(header(0, cmdRead, i, farFrom, 512<<10))
			}
			b.awaitAttempts(t, 1)
			before := b.attempts.Load()
			other.send(header(0, cmdWrite, 1, movingSize-300, 100), make([]byte, 100))
			b.awaitAttempts(t, before+1)
			if errno, _ := c.do(cmdFlagFUA, cmdWrite, 0, 512, make([]byte, 512)); errno != 0 {
				t.Fatalf("the write has error %d", errno)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := sv.g.Drain(ctx); err != nil {
				t.Fatal(err)
			}
			c.send(header(0, cmdRead, reads, 4096, 1<<20))
			if cookie := c.expectSevens(1 << 20); cookie != reads {
				t.Fatalf("read %d was answered", cookie)
			}
			resume()
			for range reads {
				c.expectSevens(512 << 10)
			}
			if _, errno, _ := other.answer(0); errno != 0 {
				t.Errorf("the unaligned write has error %d", errno)
			}
		})
	}
}

// Attempts that have failed before may each take seconds, and must leave room for new requests.
func TestRepeatedReadsLeaveRoomForNewOnes(t *testing.T) {
	sv, b := serveFar(t, ServerOptions{})
	const reads = 64
	var tried sync.Map
	b.network.Store(new(func(ctx context.Context, off uint64) error {
		if off == farFrom {
			return nil
		}
		if _, again := tried.LoadOrStore(off, true); again {
			<-ctx.Done()
		}
		return errTestUnreachable
	}))
	c := sv.client(t, "d1")
	for i := range uint64(reads) {
		c.send(header(0, cmdRead, 1+i, farFrom+(1+i)*512, 512))
	}
	b.awaitAttempts(t, reads+8)
	time.Sleep(remoteRetry) // The others are now due as well.
	c.send(header(0, cmdRead, 0, farFrom, 512))
	c.expectSevens(512)
}

func TestUnalignedWriteKeepsAWriteThatOvertakesIt(t *testing.T) {
	sv, b := serveFar(t, ServerOptions{})
	resume := b.hang()
	slow, quick := sv.client(t, "d1"), sv.client(t, "d1")
	slow.send(header(0, cmdWrite, 1, farFrom, 1), []byte{1})
	b.awaitAttempts(t, 1)
	want := bytes.Repeat([]byte{2}, 512)
	quick.do(0, cmdWrite, farFrom, 512, want)
	resume()
	slow.answer(0)
	want[0] = 1
	if _, got := quick.do(0, cmdRead, farFrom, 512, nil); !bytes.Equal(got, want) {
		t.Error(differ(got, want))
	}
}

func TestWaitingReadSendsNoChunkTwice(t *testing.T) {
	sv, b := serveFar(t, ServerOptions{})
	b.failWith(errTestUnreachable)
	c := sv.dial(t)
	c.hello(3)
	c.option(optStructured, nil)
	c.option(7, goData("d1"))
	c.send(header(0, cmdRead, 1, farFrom-inlineRead, 3*inlineRead))
	chunk := make([]byte, pieceBuffer)
	for i := range uint64(3) {
		if i == 1 {
			b.awaitAttempts(t, 2)
			b.network.Store(nil)
		}
		if _, err := io.ReadFull(c.nc, chunk); err != nil {
			t.Fatal(err)
		}
		off, done := binary.BigEndian.Uint64(chunk[structuredLen:]), binary.BigEndian.Uint16(chunk[4:]) == chunkDone
		if off != farFrom-inlineRead+i*inlineRead || done != (i == 2) {
			t.Fatalf("chunk %d has offset %d, and done is %v", i, off, done)
		}
	}
}

func TestWaitingEndsWithTheConnection(t *testing.T) {
	for name, end := range map[string]func(*served, *client){
		"hang-up":    func(_ *served, c *client) { c.nc.Close() },
		"disconnect": func(_ *served, c *client) { c.send(header(0, cmdDisc, 0, 0, 0)) },
		"close":      func(sv *served, _ *client) { sv.s.Close() },
		"restart": func(sv *served, c *client) {
			if kept := sv.s.Retire(time.Hour); len(kept) > 0 {
				c.t.Error("the connection was kept without its request")
			}
		},
		"hang-up behind a write": func(_ *served, c *client) {
			c.send(header(0, cmdWrite, 2, farFrom, 1), []byte{1})
			c.nc.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			sv, b := serveFar(t, ServerOptions{})
			b.failWith(errTestUnreachable)
			c := sv.client(t, "d1")
			c.send(header(0, cmdRead, 1, farFrom, 4096))
			b.awaitAttempts(t, 1)
			end(sv, c)
			(&movingDisk{T: t}).until("the end of the connection", func() bool { return sv.s.Conns() == 0 })
			if n, _ := io.Copy(io.Discard, c.nc); n > 0 {
				t.Error("the read got a reply")
			}
		})
	}
}

func TestWaitingRequestsFollowAMove(t *testing.T) {
	d := newMovingDisk(t)
	d.pause()
	d.check(d.route.Server.Close())
	d.rig.o.AwaitUnreachable = true
	b := makeFar(t, d.rig)
	d.route.Server = NewServer(ServerOptions{})
	d.check(d.route.Server.Add(Export{Name: "d1", Volume: d.rig.g.Volumes()[0], Description: "disk", Era: d.era}))
	d.resume()
	b.hang()
	local, forwarded, writer := d.client("a"), d.client("b"), d.client("a")
	const reads = maxRemoteReads + 10
	for i := range uint64(reads) {
		local.send(header(0, cmdRead, i, farFrom, 4096))
	}
	forwarded.send(header(0, cmdRead, 1, farFrom, 4096))
	writer.send(header(0, cmdWrite, 1, farFrom, 1), []byte{7})
	b.awaitAttempts(t, 16+2)
	d.pause()
	d.closeServer()
	d.open("c", b.now)
	answered := map[uint64]bool{}
	for range reads {
		answered[local.expectSevens(4096)] = true
	}
	forwarded.expectSevens(4096)
	if _, errno, _ := writer.answer(0); errno != 0 || len(answered) != reads {
		t.Errorf("%d reads were answered, and the write has error %d", len(answered), errno)
	}
}

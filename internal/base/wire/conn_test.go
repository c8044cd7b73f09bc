package wire_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

var testOptions = wire.Options{Tag: wire.Tag{'T', 'E', 'S', 'T'}, MaxBody: 1 << 20, WriteTimeout: 10 * time.Second, ErrorFrame: 9, Op: "ask"}

// withPipe runs f in fake time, with both ends of a connection that has no buffer.
func withPipe(t *testing.T, f func(t *testing.T, a, b *wire.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		defer a.Close()
		defer b.Close()
		f(t, wire.NewConn(a, testOptions), wire.NewConn(b, testOptions))
	})
}

func TestConnGreetsAndCarriesErrors(t *testing.T) {
	withPipe(t, func(t *testing.T, a, b *wire.Conn) {
		go func() {
			if err := errors.Join(b.AnswerGreeting(), b.SendJSON(1, 42), b.SendError(redoubt.ErrFenced)); err != nil {
				t.Error(err)
			}
		}()
		if err := a.Greet(); err != nil {
			t.Fatal(err)
		}
		if typ, body, err := a.Receive(); typ != 1 || string(body) != "42" || err != nil {
			t.Errorf("type %d, %q, %v", typ, body, err)
		}
		if typ, _, err := a.Receive(); typ != 9 || !errors.Is(err, redoubt.ErrFenced) {
			t.Errorf("type %d, %v", typ, err)
		}
	})
}

func TestConnDoesNotInterleaveFrames(t *testing.T) {
	withPipe(t, func(t *testing.T, a, b *wire.Conn) {
		var wg sync.WaitGroup
		defer wg.Wait()
		for i := range uint8(8) {
			part := bytes.Repeat([]byte{i}, 40<<10) // too large for a single write
			wg.Go(func() { _ = a.Send(i, part, part) })
		}
		for range 8 {
			if typ, body, err := b.Next(); err != nil || bytes.Count(body, []byte{typ}) != 80<<10 {
				t.Errorf("type %d, %d bytes, %v", typ, len(body), err)
			}
		}
	})
}

func TestConnTimeouts(t *testing.T) {
	withPipe(t, func(t *testing.T, a, b *wire.Conn) {
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		go a.Heartbeat(ctx, time.Second, 1, nil)
		b.SetIdleTimeout(2*time.Second, nil)
		start := time.Now()
		_, _, err := b.Next()
		for err == nil {
			_, _, err = b.Next()
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != 7*time.Second {
			t.Errorf("read: %v after %v", err, time.Since(start))
		}
		if err := a.Send(1); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != 17*time.Second {
			t.Errorf("write: %v after %v", err, time.Since(start))
		}
	})
}

func TestSendContext(t *testing.T) {
	withPipe(t, func(t *testing.T, a, b *wire.Conn) {
		send := func() (bool, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return a.SendContext(ctx, 1)
		}
		a.Lock()
		if started, err := send(); started || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while locked: %v, %v", started, err)
		}
		a.Unlock()
		start := time.Now()
		if started, err := send(); !started || err == nil || time.Since(start) != 1250*time.Millisecond {
			t.Errorf("to a peer that does not read: %v, %v after %v", started, err, time.Since(start))
		}
		if _, _, err := b.Next(); err != io.EOF {
			t.Errorf("the connection is still open: %v", err)
		}
	})
}

func TestSendAllocatesNoMoreThanWriteFrame(t *testing.T) {
	c := wire.NewConn(nil, wire.Options{})
	c.Out = io.Discard
	body := make([]byte, 64<<10)
	bare := testing.AllocsPerRun(10, func() { _ = wire.WriteFrame(c.Out, 1, body) })
	if got := testing.AllocsPerRun(10, func() { _ = c.Send(1, body) }); got > bare {
		t.Errorf("%v allocations, %v without Conn", got, bare)
	}
}

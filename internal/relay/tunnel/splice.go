package tunnel

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// splice copies both ways, until an end hangs up or ctx is done, and closes both.
func splice(ctx context.Context, a, b net.Conn) {
	cut := func() {
		a.Close()
		b.Close()
	}
	defer cut()
	defer context.AfterFunc(ctx, cut)()
	var wg sync.WaitGroup
	wg.Go(func() { pour(a, b) })
	pour(b, a)
	wg.Wait()
}

// pour copies one way, and then leaves the other some time: closing over unread input would
// discard the last words, which may be a refusal.
func pour(to, from net.Conn) {
	_, _ = io.Copy(to, from) // the ends find out for themselves
	last := time.Now().Add(patience)
	_, _ = to.SetDeadline(last), from.SetDeadline(last)
	switch to := to.(type) {
	case *net.TCPConn:
		_ = to.CloseWrite()
	case *line:
		_ = to.Conn.Conn.(*tls.Conn).CloseWrite()
	default:
		to.Close()
	}
}

// union returns each address once, in order.
func union(lists ...[]string) (out []string) {
	for _, addr := range slices.Concat(lists...) {
		if !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}

// sleep reports whether ctx has lasted.
func sleep(ctx context.Context, d time.Duration) bool {
	return uptime.Sleep(ctx, d) == nil && ctx.Err() == nil
}

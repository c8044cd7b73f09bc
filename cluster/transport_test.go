package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Raft's Shutdown waits for its calls, so a peer that never answers must not keep them open.
func TestClosingEndsCallsToASilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running, stop := context.WithCancel(t.Context())
		ours, silent := net.Pipe()
		defer func() { _ = silent.Close() }()
		s := streams{running: running, gate: new(atomic.Bool), dial: func(context.Context, redoubt.NodeID) (net.Conn, error) { return ours, nil }}
		s.gate.Store(true)
		conn, err := s.Dial("n2", time.Second)
		noErr(t, err)
		noErr(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		stop()
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("the call ended with %v, want a closed connection", err)
		}
	})
}

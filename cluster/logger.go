package cluster

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
)

// slogSink passes what Raft logs on to slog. Raft tells much at Info that
// operators need at Debug only, so levels sink by one below Warn.
type slogSink struct {
	log *slog.Logger
	// expected, if set, reports whether a warning or an error is normal at this time. It is then logged as information.
	expected func(slog.Level) bool
}

func newRaftLogger(log *slog.Logger) hclog.Logger { return (&slogSink{log: log}).logger() }

// settleHeartbeats is the number of heartbeat timeouts that a first election, or the search for the end
// of a new member's log, may take.
const settleHeartbeats = 10

// raftLogger returns the logger for Raft and its transport. Raft warns of each election and of each member
// that lacks entries, which is how every cluster starts and grows. It repeats those warnings while
// the condition lasts, so they appear if the node has not settled in time. It also reports each connection
// that a stopping node closes as an error.
func (n *Node) raftLogger() hclog.Logger {
	return (&slogSink{log: n.o.Logger, expected: func(level slog.Level) bool {
		until := n.settledBy.Load()
		settling := until != nil && time.Now().Before(*until)
		return n.ctx.Err() != nil || level == slog.LevelWarn && settling
	}}).logger()
}

// beginSettling starts the time in which Raft's warnings are expected.
func (n *Node) beginSettling() {
	n.settledBy.Store(new(time.Now().Add(settleHeartbeats * n.o.Timeouts.Heartbeat)))
}

// openGate lets Raft talk to the other nodes.
func (n *Node) openGate() {
	n.beginSettling()
	n.gate.Store(true)
}

func (s *slogSink) logger() hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Info, Output: io.Discard})
	l.RegisterSink(s)
	return l
}

// Accept implements hclog.SinkAdapter.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch {
	case level >= hclog.Error:
		to = slog.LevelError
	case level == hclog.Warn:
		to = slog.LevelWarn
	}
	if to >= slog.LevelWarn && s.expected != nil && s.expected(to) {
		to = slog.LevelInfo
	}
	clean := make([]any, 0, len(args)+2)
	for _, a := range args {
		switch v := a.(type) {
		case hclog.CapturedStacktrace:
			clean = append(clean, string(v))
		case hclog.Format:
			clean = append(clean, v[1:])
		default:
			clean = append(clean, a)
		}
	}
	s.log.Log(context.Background(), to, msg, append(clean, "part", name)...)
}

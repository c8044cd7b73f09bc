package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRaftWarnsOnceItShouldHaveSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n := &Node{o: Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Timeouts: quick()}, ctx: t.Context()}
		logs := func(write func(string, ...any), want slog.Level) {
			t.Helper()
			log.Reset()
			if write("message"); !strings.Contains(log.String(), "level="+want.String()) {
				t.Errorf("got %q, want level %s", log.String(), want)
			}
		}
		raft := n.raftLogger()
		n.openGate()
		logs(raft.Warn, slog.LevelInfo)
		logs(raft.Error, slog.LevelError)
		time.Sleep(settleHeartbeats * quick().Heartbeat)
		logs(raft.Warn, slog.LevelWarn)
	})
}

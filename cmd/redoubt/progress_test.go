package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestOnlyAStandstillEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		// An hour is less than one percent of this comparison.
		ctx, cancel := whileProgressing(t.Context(), "db", 2*time.Minute, func(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
			proof := &adminv1.Proof{DoneBlocks: uint64(min(time.Since(began), time.Hour).Seconds()), AllBlocks: 1 << 22}
			return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{{Reverse: &adminv1.Reverse{InSync: true, Proof: proof}}}}, nil
		})
		defer cancel()
		<-ctx.Done()
		if took := time.Since(began); took != 62*time.Minute {
			t.Errorf("the wait ended after %v", took)
		}
	})
}

func TestFailbackThatStandsStillTimesOut(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.ListenUnix(socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := admin.NewServer(admin.ServerOptions{Service: &blockedSite{}, Logger: slog.New(slog.DiscardHandler)})
	served := make(chan error, 1)
	go func() { served <- srv.Serve(l) }()
	defer func() { _ = errors.Join(srv.Shutdown(context.Background()), <-served) }()

	var stderr strings.Builder
	a := &app{out: io.Discard, err: &stderr}
	root := newRoot(a)
	a.timeout = 200 * time.Millisecond // as the default
	root.SetArgs([]string{"failback", "db", "--yes", "--socket", socket})
	if exit := a.finish(t.Context(), root.ExecuteContext(t.Context())); exit != exitUnavailable || !strings.Contains(stderr.String(), "no progress") {
		t.Errorf("exit code %d: %s", exit, &stderr)
	}
}

func TestTimeLeft(t *testing.T) {
	var e estimator
	now := time.Now()
	for i, step := range []struct {
		work work
		left time.Duration
	}{{work{"copy", 100, 1000}, 0}, {work{"copy", 200, 1000}, 8 * time.Minute}, {work{"comparison", 500, 1000}, 0}, {work{"comparison", 500, 1000}, 0}} {
		if got := e.left(step.work, now.Add(time.Duration(i)*time.Minute)); got != step.left {
			t.Errorf("step %d: %v are left, want %v", i, got, step.left)
		}
	}
}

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
	"github.com/redoubt-dr/redoubt/internal/site/states"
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

func TestProgressOfReverseReplication(t *testing.T) {
	kinds := map[string]bool{}
	for step, want := range map[string]string{
		states.ProofDifferences: "copied to h: 97.0 MiB so far; compared with the host's disks: 1.0 GiB of 4.0 GiB (25 %)",
		states.ProofProduction:  "(step 1 of 2): 25 %",
		states.ProofHost:        "(step 2 of 2): 25 %",
	} {
		g := &adminv1.Group{Reverse: &adminv1.Reverse{Peer: "h", BytesCopied: 97 << 20, BytesToCopy: 100 << 20,
			Proof: &adminv1.Proof{Step: step, DoneBlocks: 1 << 18, AllBlocks: 1 << 20}}}
		if got := groupActivity(g); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		kinds[workOf(g).kind] = true
	}
	if len(kinds) != 3 {
		t.Error("two steps share their estimate of the time left")
	}
}

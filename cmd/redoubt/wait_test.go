package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// blockedSite is a master target on which nothing finishes until an operator has seen why.
type blockedSite struct {
	admin.Elsewhere
	seen chan struct{}
}

func (s *blockedSite) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	g := &adminv1.Group{Id: "db", State: "ReverseReplicating", Reverse: &adminv1.Reverse{Peer: "host1", BytesCopied: 8 << 20, BytesToCopy: 16 << 20}}
	select {
	case <-s.seen:
		g.Reverse.InSync = true
	default:
		g.Health = &adminv1.Health{Reasons: []*adminv1.HealthReason{{Level: admin.HealthWarning, Code: "x", Text: "disk c is missing", Hint: "add it"}}}
	}
	return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{g}}, nil
}

func (s *blockedSite) ReverseReplicate(context.Context, *adminv1.ReverseReplicateRequest) (*adminv1.ReverseReplicateResponse, error) {
	time.Sleep(50 * time.Millisecond) // long enough to be reported as a wait of its own
	return &adminv1.ReverseReplicateResponse{}, nil
}

func (s *blockedSite) Failback(ctx context.Context, _ *adminv1.FailbackRequest) (*adminv1.FailbackResponse, error) {
	select {
	case <-s.seen:
		return &adminv1.FailbackResponse{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// operator reads standard error and calls act when the obstacle appears in the named wait.
// A slow call before that wait may show the obstacle too.
type operator struct {
	text bytes.Buffer
	wait string
	act  func()
}

func (o *operator) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte(o.wait)) && bytes.Contains(p, []byte("db: warning: disk c is missing (add it)")) {
		o.act()
	}
	return o.text.Write(p)
}

func TestWaitingCommandsShowTheObstacle(t *testing.T) {
	for command, want := range map[string]string{
		"reverse db --wait": "waiting for reverse replication of db",           // polls
		"failback db":       `waiting for the answer to "redoubt failback db"`, // one call that blocks
	} {
		t.Run(strings.Fields(command)[0], func(t *testing.T) {
			t.Parallel()
			site := &blockedSite{seen: make(chan struct{})}
			socket := filepath.Join(t.TempDir(), "s")
			l, err := admin.ListenUnix(socket)
			if err != nil {
				t.Fatal(err)
			}
			srv := admin.NewServer(admin.ServerOptions{Service: site, Logger: slog.New(slog.DiscardHandler)})
			served := make(chan error, 1)
			go func() { served <- srv.Serve(l) }()
			defer func() { _ = errors.Join(srv.Shutdown(context.Background()), <-served) }()

			var out bytes.Buffer
			stderr := &operator{wait: want, act: sync.OnceFunc(func() { close(site.seen) })}
			root := newRoot(&app{out: &out, err: stderr, waitInterval: 10 * time.Millisecond})
			root.SetArgs(append(strings.Fields(command), "--socket", socket))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := root.ExecuteContext(ctx); err != nil {
				t.Fatalf("%v; standard error:\n%s", err, &stderr.text)
			}
			if got := stderr.text.String(); !strings.Contains(got, want) || !strings.Contains(got, "8.0 MiB of 16.0 MiB (50 %)") {
				t.Errorf("standard error:\n%s", got)
			}
			if strings.Contains(out.String(), "waiting") {
				t.Errorf("standard output:\n%s", &out)
			}
		})
	}
}

func TestWaitShowsOnlyNews(t *testing.T) {
	w := &wait{what: "x", began: time.Now()}
	for i, step := range []struct {
		activity, obstacle string
		lines              int
	}{
		{"", "lag of 61s", 2}, {"", "lag of 63s", 0}, {"half", "lag of 65s", 1}, {"half", "no contact", 2},
		{"half", "no contact", 0}, {"half", "no contact", 0}, {"half", "no contact", 0}, {"half", "no contact", 0}, {"half", "no contact", 1},
	} {
		var out bytes.Buffer
		w.show(&out, step.activity, []string{step.obstacle})
		if got := strings.Count(out.String(), "\n"); got != step.lines {
			t.Errorf("step %d: want %d lines, got %q", i, step.lines, &out)
		}
	}
}

func TestWaitsKeepJSONErrorsParsable(t *testing.T) {
	if (&app{json: true, err: &bytes.Buffer{}}).showsWaits() {
		t.Error("waits are written to a standard error that a program may parse")
	}
}

func TestPollRunsAtOnceAndEndsWithItsContext(t *testing.T) {
	a := &app{json: true, err: io.Discard}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rounds := 0
	for ctx, w := range a.poll(ctx, "nothing", "", time.Hour) {
		if ctx.Value(waitKey{}) != w {
			t.Error("calls in the loop do not belong to its wait")
		}
		rounds++
		cancel()
	}
	if rounds != 1 {
		t.Errorf("%d rounds, want 1", rounds)
	}
}

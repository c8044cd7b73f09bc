package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A first copy of which nothing is known is not called whole.
func TestUntouchedCopy(t *testing.T) {
	for total, want := range map[uint64]string{
		0:       "the first copy has not sent any data yet; no recovery point yet",
		1 << 20: "copying the disks, 0 B of 1.0 MiB done (0 %); no recovery point yet",
	} {
		g := &adminv1.Group{Id: "db", Role: "source", Copy: &adminv1.CopyProgress{TotalBytes: total}}
		if got := concerns(&adminv1.NodeInfo{}, g); !slices.Contains(got, want) {
			t.Errorf("%d bytes: %q", total, got)
		}
	}
}

func TestInterruptedReverseReplicationIsNotInSync(t *testing.T) {
	for _, connected := range []bool{true, false} {
		g := &adminv1.Group{Id: "db", Reverse: &adminv1.Reverse{Peer: "source/s1", InSync: true, Connected: connected}}
		if got := strings.Join(concerns(&adminv1.NodeInfo{}, g), "\n"); strings.Contains(got, "is in sync") != connected {
			t.Errorf("connected %t: %q", connected, got)
		}
	}
}

// Of the time before the daemon's start nothing is claimed.
func TestNoContact(t *testing.T) {
	for want, l := range map[string]*adminv1.Link{
		"no contact with the secondary site since redoubtd was started": {},
		"no contact with the secondary site, last contact 1m15s ago":    {LastContact: ago(75 * time.Second)},
	} {
		if got := concerns(&adminv1.NodeInfo{Now: ago(0)}, &adminv1.Group{Id: "db", Role: "source", Link: l}); !slices.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// Runs of plans are named in the status as jobs are, with what they wait for.
func TestRunsUnderWay(t *testing.T) {
	got := strings.Join(runLines(operations()), "\n")
	want := `plan shop/1: planned failover, running, 1 of 3 steps, step s/group/db
plan shop/1: waiting for confirmation; run redoubt plan confirm shop/1 s/post/ask
plan shop/3: planned failover, stopped, 0 of 1 steps
plan shop/3: s/group/db: broken; run redoubt plan resume|cancel shop/3`
	if got != want {
		t.Errorf("%s", got)
	}
}

func TestStatusPrintsAJobsHintOnce(t *testing.T) {
	const hint = "waiting for the guest to shut down"
	for _, job := range []*adminv1.Job{{}, {Step: "stop"}, {Step: "stop", Total: 1}, {Step: "stop", Total: 1, Error: "failed"}} {
		job.Hint = hint
		lines := concerns(&adminv1.NodeInfo{}, &adminv1.Group{Job: job})
		if n := strings.Count(strings.Join(lines, "\n"), hint); n != 1 {
			t.Errorf("the hint appears %d times in %q", n, lines)
		}
	}
}

func TestStatusShowsAFullRead(t *testing.T) {
	scan := &adminv1.ScanProgress{DoneBytes: 1 << 39, TotalBytes: 2 << 40, RemainingSeconds: 8000}
	var vm strings.Builder
	vmStatus{Scan: scan}.print(&vm)
	group := concerns(&adminv1.NodeInfo{}, &adminv1.Group{Capture: &adminv1.Capture{Scan: scan}})
	for _, got := range []string{vm.String(), strings.Join(group, "\n")} {
		if !strings.Contains(got, "of 2.0 TiB done (25 %), about 2h13m left") {
			t.Errorf("no progress in %q", got)
		}
	}
}

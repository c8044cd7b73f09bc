package service

import (
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/source"
)

func TestDryRunEstimatesTheOutage(t *testing.T) {
	for _, c := range []struct {
		answer *adminv1.ProbeMachineResponse
		start  time.Duration
		want   string
	}{
		{&adminv1.ProbeMachineResponse{Outage: hostEstimate(source.Estimate{Shutdown: 8 * time.Second, Transfer: time.Second})}, 3 * time.Second,
			"ok: expect an outage of about 12s: 1s to send the last writes, 8s for the shutdown as last time, 3s for the start as last time; not included: sending what the shutdown writes, the boot"},
		{&adminv1.ProbeMachineResponse{FullRead: "of X", Outage: hostEstimate(source.Estimate{Read: 2 << 40, Send: 1 << 20, Transfer: 3 * time.Hour})}, 0,
			"because of X\nok: expect an outage of at least 3h0m0s: 3h0m0s to read 2.0 TiB and send 1.0 MiB; not included: the time on the link (not measured yet), the shutdown (not measured yet), the start"},
		{&adminv1.ProbeMachineResponse{OutageError: "busy"}, 0, "warning: the outage cannot be estimated: busy"},
		{nil, 0, "the host did not answer"},
	} {
		p, got := &preflight{dryRun: true}, ""
		p.checkOutage(c.answer, true, c.start)
		for _, r := range p.results {
			got += r.Result + ": " + r.Text + "\n"
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

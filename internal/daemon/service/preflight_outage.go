package service

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
)

// hostEstimate returns the host's part of an estimate.
func hostEstimate(e source.Estimate) *adminv1.OutageEstimate {
	out := &adminv1.OutageEstimate{ShutdownSeconds: e.Shutdown.Seconds(), TransferSeconds: e.Transfer.Seconds(), ReadBytes: e.Read, SendBytes: e.Send}
	if e.Send > 0 && !e.LinkKnown {
		out.LeftOut = []string{"the time on the link (not measured yet)"}
	}
	return out
}

// checkOutage warns of a full read, and in a dry run completes the host's estimate. r is nil if the
// host did not answer. start is dispatch.Dispatcher.LastStart.
func (p *preflight) checkOutage(r *adminv1.ProbeMachineResponse, captured bool, start time.Duration) {
	const name = "downtime"
	if why := r.GetFullRead(); why != "" {
		p.warn(name, "the host will read whole disks while the VM is down, because "+vm.Printable(why), "")
	}
	switch {
	case !p.dryRun:
	case r.GetOutage() != nil:
		p.outage = r.Outage
		p.pass(name, "%s", completeEstimate(p.outage, start))
	case captured:
		p.warn(name, "the outage cannot be estimated: "+vm.Printable(cmp.Or(r.GetOutageError(), "the host did not answer")), "")
	}
}

// completeEstimate adds the secondary site's part to the host's estimate, and describes the result.
func completeEstimate(e *adminv1.OutageEstimate, start time.Duration) string {
	e.StartSeconds = start.Seconds()
	e.Seconds = e.ShutdownSeconds + e.TransferSeconds + e.StartSeconds
	for i, text := range e.LeftOut {
		e.LeftOut[i] = vm.Printable(text)
	}
	parts := []string{roughly(e.TransferSeconds) + " to send the last writes"}
	if e.ReadBytes > 0 {
		parts[0] = fmt.Sprintf("%s to read %s and send %s", roughly(e.TransferSeconds), admin.FormatSize(e.ReadBytes), admin.FormatSize(e.SendBytes))
	}
	bound := "about"
	add := func(what string, took float64) {
		if took > 0 {
			parts = append(parts, roughly(took)+" for "+what+" as last time")
		} else {
			bound, e.LeftOut = "at least", append(e.LeftOut, what+" (not measured yet)")
		}
	}
	add("the shutdown", e.ShutdownSeconds)
	add("the start", e.StartSeconds)
	e.LeftOut = append(e.LeftOut, "sending what the shutdown writes", "the boot")
	return fmt.Sprintf("expect an outage of %s %s: %s; not included: %s", bound, roughly(e.Seconds), strings.Join(parts, ", "), strings.Join(e.LeftOut, ", "))
}

// roughly formats an estimate in seconds.
func roughly(seconds float64) string {
	d, unit := time.Duration(seconds*float64(time.Second)), time.Second
	if d < time.Minute {
		unit /= 10
	}
	return max(unit, d.Round(unit)).String()
}

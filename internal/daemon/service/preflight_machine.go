package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

const (
	// reportWait is how long a host may take to report that an obstacle is gone.
	reportWait = 5 * time.Second
	// runnerWait bounds the question to the runners.
	runnerWait = 45 * time.Second
	// probeWait is how long a host may take to open what its VM needs.
	probeWait = 45 * time.Second
	// estimateWait is how much of that it may spend on estimating the outage.
	estimateWait = 15 * time.Second
)

// checkMachineAtHome reports what the host would refuse. The host checks again before the shutdown.
func (p *preflight) checkMachineAtHome(ctx context.Context) {
	if !dispatch.IsMachine(p.g.Disks) {
		return
	}
	if server, _ := register.Description(p.target.Node.Catalog(), p.g); server != nil {
		p.warn("power", "the server powers itself off after the failover", "to fail back or to cancel the failover, you must be able to power it on again")
	}
	var obstacle error
	retryFor(ctx, reportWait, func() bool {
		obstacle = home.ReportedObstacle(p.target.Node.Catalog(), p.g)
		return obstacle == nil
	})
	if obstacle != nil {
		p.fail("machine", obstacle)
		return
	}
	r, answer := p.probeMachine(ctx) // checkSource reports a host that cannot be reached.
	switch trouble := append(p.troubleAtHome(p.id), r.Risks...); {
	case len(r.Lacks) > 0:
		p.refuse("machine", redoubt.ErrState, strings.Join(r.Lacks, "; "), "the VM was not shut down; fix the problem on "+p.g.Source)
	case len(trouble) > 0:
		p.warnAll("machine", trouble)
	default:
		p.pass("machine", "%s reports nothing that prevents shutting down the VM", p.g.Source)
	}
	if _, captured := p.target.Node.Catalog().NewestCut(p.id); len(r.Lacks) == 0 {
		p.checkOutage(answer, captured, p.target.Dispatcher.LastStart(p.id))
	}
}

// probeMachine has the host open what the VM needs. The answer is nil if the host cannot be reached,
// or is too old for the request.
func (p *preflight) probeMachine(ctx context.Context) (_ home.Readiness, answer *adminv1.ProbeMachineResponse) {
	if p.peers.probeSource(ctx, p.g) != nil {
		return home.Readiness{}, nil
	}
	began := time.Now()
	r, err := callHost(ctx, p.peers, probeWait, client.ProbeMachine, &adminv1.ProbeMachineRequest{Group: string(p.id), Estimate: p.dryRun && p.kind == catalog.JobPlanned})
	if err != nil && time.Since(began) > probeWait-time.Second { // The host has the same deadline, and may notice it first.
		r = &adminv1.ProbeMachineResponse{Lacks: []string{"libvirt or the VM's storage did not respond within " + probeWait.String()}}
	}
	return home.Readiness{Lacks: r.GetLacks(), Risks: r.GetRisks()}.Printable(), r
}

// checkRunners asks the runners whether one can start the VM.
func (p *preflight) checkRunners(ctx context.Context) {
	if !dispatch.IsMachine(p.g.Disks) {
		return
	}
	if p.request.GetNoMachine() {
		p.pass("runner", "no runner is needed, because the VM will not be started")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, runnerWait)
	defer cancel()
	var fits []dispatch.Fit
	var err error
	retryFor(ctx, reportWait, func() bool { // The definition of a new machine may be on its way.
		fits, err = p.target.Dispatcher.Check(ctx, p.id)
		return len(fits) != 1 || !fits[0].Undefined
	})
	var lacks []string
	for _, f := range fits {
		if len(f.Lacks) == 0 {
			p.pass("runner", "%s can start the VM", f.Runner)
			p.warnAll("hardware", f.Unsaved)
			return
		}
		lacks = append(lacks, strings.TrimPrefix(f.Runner+": ", ": ")+strings.Join(f.Lacks, "; "))
	}
	if len(fits) == 0 && err != nil {
		lacks = []string{err.Error()}
	}
	text := "no runner can start the VM: " + redoubt.Clip(strings.Join(lacks, "; "), 2000)
	if p.kind == catalog.JobUnplanned {
		p.warn("runner", text, "the disks are opened anyway, and the VM starts once the problem is fixed")
		return
	}
	p.refuse("runner", redoubt.ErrState, text,
		"the VM was not shut down; fix the problem and run redoubt vm check "+string(p.id)+", or move only its disks with --no-machine (in a plan: no_machine)")
}

// checkMachineAtRunner checks that no write and no guest memory would stay behind.
func (p *preflight) checkMachineAtRunner(ctx context.Context) {
	placed, shutDown := p.target.Dispatcher.Placement(p.id, ""), !p.request.GetNoMachine()
	atRunner := placed != nil && placed.Runner != ""
	switch err := p.target.Dispatcher.CheckFailback(ctx, p.id, shutDown); {
	case err != nil:
		p.fail("machine", err)
	case atRunner && shutDown && placed.State == runner.Unreachable:
		p.warn("machine", "runner "+placed.Runner+" does not respond; the failback will be cancelled unless the runner responds again", "if the runner is lost, add --no-machine")
	case atRunner:
		p.pass("machine", "the VM is ready to be moved back from runner %s", placed.Runner)
	}
	if shutDown && dispatch.IsMachine(p.g.Disks) && !(p.request.GetAllSteps() && p.isServer(p.g)) { // Its rescue system may not run yet.
		p.checkStartAtHome(ctx, atRunner && placed.State != runner.Off)
	}
	p.checkClients(ctx)
}

// checkStartAtHome reports what would keep the machine from starting after the failback. It fails
// only if the failback would shut a machine down for nothing.
func (p *preflight) checkStartAtHome(ctx context.Context, running bool) {
	mayRefuse := running && !p.joins && !p.request.GetForce()
	r, answer := p.probeMachine(ctx)
	if answer == nil {
		retryFor(ctx, reportWait, func() bool {
			r = home.ReportedReadiness(p.target.Node.Catalog(), p.g)
			return !mayRefuse || len(r.Lacks) == 0
		})
	}
	if mayRefuse && len(r.Lacks) > 0 {
		why := fmt.Sprintf("%s cannot start the VM: %s", p.g.Source, strings.Join(r.Lacks, "; "))
		p.fail("machine", &redoubt.Error{Op: p.op(), Object: string(p.id), Err: redoubt.NewRemoteError(why, redoubt.ErrState),
			Hint: "the VM was not shut down; fix the problem on " + p.g.Source + ", or add --force to try anyway; to move only the disks, shut the VM down first"})
		r.Lacks = nil
	}
	for _, line := range slices.Concat(r.Lacks, r.Risks) {
		p.warn("machine", "the VM might fail to start on "+p.g.Source+": "+line, "")
	}
}

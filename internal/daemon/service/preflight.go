package service

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// checkLists holds, for each operation, the checks that follow those of the quorum and the group's
// state. A planned failover and a failback run their list before they change anything. An unplanned
// failover must not wait, so only CheckFailover runs its list, in which a check fails only where
// the failover itself would. Both call export.Manager.CheckPoint. The checks are in
// preflight_checks.go, preflight_machine.go, failback_loader.go, suspicion.go, addresses.go and shares.go.
var checkLists = map[catalog.JobKind][]func(*preflight, context.Context){
	catalog.JobPlanned: {(*preflight).checkSuspicion, (*preflight).checkNode, (*preflight).checkRoom, (*preflight).checkCopies,
		(*preflight).checkSource, (*preflight).checkMachineAtHome, (*preflight).checkRunners, (*preflight).checkAddresses, (*preflight).checkShares},
	catalog.JobUnplanned: {(*preflight).checkNode, (*preflight).checkRoom, (*preflight).checkPoint,
		(*preflight).checkLoss, (*preflight).checkPowerOff, (*preflight).checkRunners, (*preflight).checkAddresses, (*preflight).checkShares},
	catalog.JobFailback: {(*preflight).checkNode, (*preflight).checkProduction, (*preflight).checkMachineAtRunner,
		(*preflight).checkOldPrimary, (*preflight).checkLoader, (*preflight).checkAddressesAtHome},
}

// allStepsChecks replace those of a failback that has yet to commit and to replicate back.
var allStepsChecks = []func(*preflight, context.Context){(*preflight).checkNode, (*preflight).checkProduction,
	(*preflight).checkMachineAtRunner, (*preflight).checkLoader, (*preflight).checkAllSteps, (*preflight).checkAddressesAtHome}

// testFailoverKind asks CheckFailover about a test failover, which is not a job.
const testFailoverKind = "test-failover"

// preflight is one run of the checks, at the node that would carry the operation out.
type preflight struct {
	*failovers
	request *adminv1.CheckFailoverRequest
	kind    catalog.JobKind
	checks  []func(*preflight, context.Context)
	id      redoubt.GroupID
	g       catalog.Group // valid after checkState
	joins   bool          // the request only waits for a failback that is already under way
	dryRun  bool

	results []*adminv1.FailoverCheck
	outage  *adminv1.OutageEstimate
	vm      *adminv1.FailbackVM
	refusal error // of the first check that failed

	point     redoubt.Position // set by checkPoint
	pointTime time.Time
	assessed  func() ([]*adminv1.Consequence, error) // see consequences
}

// CheckFailover runs all checks that precede a failover or a failback.
func (s *failovers) CheckFailover(ctx context.Context, r *adminv1.CheckFailoverRequest) (*adminv1.CheckFailoverResponse, error) {
	if r.GetKind() == testFailoverKind {
		return s.checkTest(ctx, r)
	}
	p, err := s.newPreflight(r)
	if err != nil {
		return nil, err
	}
	p.dryRun = true
	var consequences []*adminv1.Consequence
	err = withQuorum(ctx, s.target.Node, p.op(), r.GetGroup(), func(ctx context.Context) error {
		p.pass("quorum", "the secondary site has a quorum")
		err := p.run(ctx)
		if err == nil && p.refusal != nil && p.kind == catalog.JobFailback && !r.GetAllSteps() && p.checkVM(ctx) {
			p.warn("all-steps", "no rescue system is running yet", "add --all-steps to boot one through vCenter")
		}
		if err == nil {
			consequences, err = p.consequences(ctx)
		}
		return err
	})
	if _, lost := errors.AsType[*noQuorum](err); lost {
		p.results = nil // The other results cannot be trusted.
		p.fail("quorum", err)
	} else if err != nil {
		return nil, err
	}
	return &adminv1.CheckFailoverResponse{Checks: p.results, Ready: p.refusal == nil, Node: s.node.Name, Outage: p.outage, Vm: p.vm, Consequences: consequences}, nil
}

// consequences returns the result of the operation's rule, which it runs only once.
func (p *preflight) consequences(ctx context.Context) ([]*adminv1.Consequence, error) {
	if p.assessed == nil {
		p.assessed = sync.OnceValues(func() ([]*adminv1.Consequence, error) { return p.assess(ctx) })
	}
	return p.assessed()
}

func (p *preflight) assess(ctx context.Context) ([]*adminv1.Consequence, error) {
	switch r := p.request; {
	case r.GetKind() == rollbackKind && p.point.IsZero():
		return nil, nil
	case r.GetKind() == rollbackKind:
		return p.ofRollbackTo(ctx, p.g, p.point.String(), p.pointTime)
	case p.kind == catalog.JobPlanned:
		return p.ofPlanned(ctx, p.g), nil
	case p.kind == catalog.JobUnplanned:
		return p.ofUnplanned(ctx, p.g), nil
	case r.GetAllSteps():
		return p.ofAllSteps(ctx, p.g, r.GetNoMachine(), r.GetCreateVm())
	}
	return p.ofFailback(ctx, p.g, p.request.GetNoMachine()), nil
}

// checkTest checks the recovery point of a test failover.
func (s *failovers) checkTest(ctx context.Context, r *adminv1.CheckFailoverRequest) (*adminv1.CheckFailoverResponse, error) {
	g, err := s.target.Store.History().Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	p := &preflight{failovers: s, request: r, id: g.ID, g: g}
	p.checkPoint(ctx)
	p.checkAddresses(ctx)
	return &adminv1.CheckFailoverResponse{Checks: p.results, Ready: p.refusal == nil, Node: s.node.Name}, nil
}

// checkFirst returns the error of the first check that fails, or else the warnings of all checks.
func (s *failovers) checkFirst(ctx context.Context, r *adminv1.CheckFailoverRequest) (warnings []string, _ error) {
	p, err := s.newPreflight(r)
	if err == nil {
		err = p.run(ctx)
	}
	if err != nil {
		return nil, err
	}
	return p.warnings(), p.refusal
}

func (p *preflight) warnings() (warnings []string) {
	for _, c := range p.results {
		if c.Result == states.CheckWarning {
			warnings = append(warnings, strings.TrimSuffix(c.Text+"; "+c.Hint, "; "))
		}
	}
	return warnings
}

func (s *failovers) newPreflight(r *adminv1.CheckFailoverRequest) (*preflight, error) {
	if r.GetKind() == rollbackKind {
		return s.rollbackPreflight(r), nil
	}
	for kind, checks := range checkLists {
		if kind.String() == r.GetKind() {
			if kind == catalog.JobFailback && r.GetAllSteps() {
				checks = allStepsChecks
			}
			return &preflight{failovers: s, request: r, kind: kind, checks: checks, id: redoubt.GroupID(r.GetGroup())}, nil
		}
	}
	return nil, &redoubt.Error{Op: "check a failover of", Object: r.GetGroup(), Err: fmt.Errorf("unknown kind of failover %q: %w", r.GetKind(), redoubt.ErrInvalid),
		Hint: "the kinds are planned-failover, unplanned-failover, failback and rollback"}
}

// run runs the checks: all of them in a dry run, or else up to the first that fails. It returns an error if they
// could not be run.
func (p *preflight) run(ctx context.Context) error {
	if err := p.checkState(ctx); err != nil || p.refusal != nil {
		if err == nil && p.dryRun && p.kind == catalog.JobFailback { // They matter before the commit, too.
			p.checkClients(ctx)
		}
		return err // The other checks mean nothing in the wrong state.
	}
	for _, check := range p.checks {
		if check(p, ctx); p.refusal != nil && !p.dryRun {
			break
		}
	}
	return ctx.Err()
}

// op names the operation in errors.
func (p *preflight) op() string {
	return "start the " + strings.ReplaceAll(p.kind.String(), "-", " ") + " of"
}

func (p *preflight) pass(name, format string, v ...any) {
	p.results = append(p.results, &adminv1.FailoverCheck{Name: name, Result: states.CheckOK, Text: fmt.Sprintf(format, v...)})
}

func (p *preflight) warn(name, text, hint string) {
	p.results = append(p.results, &adminv1.FailoverCheck{Name: name, Result: states.CheckWarning, Text: text, Hint: hint})
}

// warnAll adds warnings that include their advice.
func (p *preflight) warnAll(name string, warnings []string) {
	for _, text := range warnings {
		p.warn(name, text, "")
	}
}

func (p *preflight) fail(name string, err error) {
	text := err.Error()
	if e, ok := err.(*redoubt.Error); ok && e.Object == string(p.id) && e.Err != nil {
		text = e.Err.Error() // The list is about this group anyway.
	}
	p.results = append(p.results, &adminv1.FailoverCheck{Name: name, Result: states.CheckFailed, Text: text, Hint: redoubt.Hint(err)})
	if p.refusal == nil {
		p.refusal = err
	}
}

// refuse fails a check with an error that wraps is.
func (p *preflight) refuse(name string, is error, text, hint string) {
	p.fail(name, &redoubt.Error{Op: p.op(), Object: string(p.id), Err: redoubt.NewRemoteError(text, is), Hint: hint})
}

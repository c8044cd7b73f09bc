package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// Fit says whether a runner could start a machine.
type Fit struct {
	Group  redoubt.GroupID
	Runner string // empty: none could be asked
	runner.Fit
	Unsaved       []string // how the running VM differs from the definition that the runner would use
	CaptureLimits []string // as in vm.Observed
	Undefined     bool     // as in Verdict
}

// How long a verdict stands while mappings and runners stay the same.
const (
	fitFor   = 10 * time.Minute
	unfitFor = 30 * time.Second
)

// allowedRunners returns the runners that a mapping allows.
func (d *Dispatcher) allowedRunners(m runner.Mapping) []string {
	if only := m["runner"]; only != "" {
		return []string{only}
	}
	return d.Runners()
}

// try asks the runners that the mapping allows.
func (d *Dispatcher) try(ctx context.Context, id redoubt.GroupID, def *vm.Definition, m runner.Mapping, test bool) []Fit {
	return d.tryAt(ctx, d.allowedRunners(m), id, def, m, test)
}

// tryAt asks the named runners, all at once.
func (d *Dispatcher) tryAt(ctx context.Context, names []string, id redoubt.GroupID, def *vm.Definition, m runner.Mapping, test bool) []Fit {
	if len(names) == 0 {
		return lacking(id, "the secondary site has no runner: install libvirt on a node, or add a hypervisor with a token from redoubt token create --role runner")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fits := make([]Fit, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			fit, err := call[runner.Fit](ctx, d, name, runner.MethodFit, runner.Trial{Group: string(id), Definition: *def, Mapping: m, Test: test, NVRAMSize: len(def.NVRAM)})
			if err != nil {
				fit.Lacks = []string{errtext.WithHint(err)}
			} else if len(fit.Lacks) == 0 {
				time.AfterFunc(silence, cancel) // one whose libvirt hangs holds up no failover
			}
			fits[i] = Fit{Group: id, Runner: name, Fit: fit}
			if o := def.Observed; o != nil {
				fits[i].Unsaved, fits[i].CaptureLimits = printable(o.Differences), printable(o.CaptureLimits)
			}
		})
	}
	wg.Wait()
	if slices.ContainsFunc(fits, func(f Fit) bool { return len(f.Lacks)+len(f.Risks) == 0 }) {
		rejectRisks(fits) // a runner with risks is only a last resort
	}
	return fits
}

// printable returns what the host has observed, fit for a terminal.
func printable(observed []string) (lines []string) {
	const maxLines = 20
	for _, line := range observed[:min(maxLines, len(observed))] {
		lines = append(lines, vm.Printable(line))
	}
	return lines
}

// rejectRisks counts the risks of each runner among its lacks.
func rejectRisks(fits []Fit) {
	for i, f := range fits {
		fits[i].Lacks, fits[i].Risks = append(f.Lacks, f.Risks...), nil
	}
}

func lacking(id redoubt.GroupID, what string) []Fit {
	return []Fit{{Group: id, Fit: runner.Fit{Lacks: []string{what}}}}
}

// unfit says what the runners lack; empty if one lacks nothing.
func unfit(fits []Fit) string {
	var all []string
	for _, f := range fits {
		if len(f.Lacks) == 0 {
			return ""
		}
		all = append(all, strings.TrimPrefix(f.Runner+": ", ": ")+strings.Join(f.Lacks, "; "))
	}
	return redoubt.Clip(strings.Join(all, "; "), maxProblem)
}

// Check tries the newest point of a machine, or of all if id is empty, and renews what Unfit says.
func (d *Dispatcher) Check(ctx context.Context, id redoubt.GroupID) (all []Fit, err error) {
	if err = d.o.Node.Barrier(ctx); err == nil && id != "" {
		_, err = d.machine(ctx, id)
	}
	for _, g := range d.catalog.Groups() {
		if wanted := g.ID == id || id == "" && protected(g); wanted && err == nil {
			var fits []Fit
			fits, err = d.check(ctx, g)
			all = append(all, fits...)
		}
	}
	return all, err
}

func protected(g catalog.Group) bool {
	return IsMachine(g.Disks) && g.State != catalog.StateUnprotected
}

func (d *Dispatcher) check(ctx context.Context, g catalog.Group) ([]Fit, error) {
	m, err := d.Mapping(g.ID)
	if err != nil {
		return nil, err
	}
	var fits []Fit
	if def, err := d.newestDefinition(ctx, g.ID); errors.Is(err, vm.ErrNoDefinition) {
		fits = lacking(g.ID, noDefinition)
		fits[0].Undefined = true
	} else if err != nil {
		fits = lacking(g.ID, errtext.WithHint(err))
	} else {
		d.complain(ctx, g.ID, d.noteAddresses(ctx, g, def))
		fits = d.try(ctx, g.ID, def, m, false)
		rejectRisks(fits)
	}
	var verdict *string
	if why := cmp.Or(unfit(fits), d.addressConflict(g.ID, m)); why != "" {
		verdict = &why
	}
	return fits, put(ctx, d, verdicts, g.UUID, verdict)
}

// survey checks the machines that this node owns: now and then, and when the site changes.
func (d *Dispatcher) survey(ctx context.Context) {
	checked, site := map[string]time.Time{}, ""
	for uptime.Sleep(ctx, uptime.UntilTick(slowPoll)) == nil {
		groups := slices.DeleteFunc(d.catalog.Groups(), func(g catalog.Group) bool { return g.Owner != d.o.Node.ID() || g.Baseline == 0 || !protected(g) })
		if len(groups) == 0 {
			continue
		}
		if now := fmt.Sprint(d.Runners(), d.catalog.Documents(mappings.Kind)); now != site {
			site = now
			clear(checked)
		}
		for _, g := range groups {
			if age := d.o.Now().Sub(checked[g.UUID]); age > fitFor || age > unfitFor && d.Unfit(g.ID).Why != "" {
				checked[g.UUID] = d.o.Now()
				_, err := d.check(ctx, g)
				d.complain(ctx, g.ID, err)
			}
		}
	}
}

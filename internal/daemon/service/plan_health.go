package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/plan"
)

// scriptInterval is how often a node looks for the scripts that plans and policies name.
const scriptInterval = 30 * time.Second

// planHealth finds what stored plans and policies name, but the site lacks. Names are looked up in
// the catalog at each question, and a host that is down still has its name there. Scripts are looked
// for in the background. A computer that does not answer keeps its last result, so its absence
// neither raises nor clears a warning.
type planHealth struct {
	target *Target // nil without the role

	mu      sync.Mutex
	parsed  map[string]parsedPlan   // by name
	scripts map[plan.ScriptAt]error // the last results
	checks  []health.Reason         // about this node's check scripts
}

type parsedPlan struct {
	version uint64
	at      int64
	plan    *plan.Plan // nil if it cannot be read
	err     error
}

// parse returns a stored plan, which the caller must not change.
func (h *planHealth) parse(rp catalog.RecoveryPlan) (*plan.Plan, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, ok := h.parsed[rp.Name]
	if !ok || p.version != rp.Version || p.at != rp.At {
		p = parsedPlan{version: rp.Version, at: rp.At}
		p.plan, p.err = plan.Stored(rp.Text)
		h.parsed[rp.Name] = p
	}
	return p.plan, p.err
}

// plansThat returns the stored plans for which chosen is true.
func (h *planHealth) plansThat(chosen func(*plan.Plan) bool) (out []catalog.RecoveryPlan) {
	for _, rp := range h.target.Node.Catalog().RecoveryPlans() {
		if p, err := h.parse(rp); err == nil && chosen(p) {
			out = append(out, rp)
		}
	}
	return out
}

// noteScripts remembers what computers have just reported of their scripts.
func (h *planHealth) noteScripts(found map[plan.ScriptAt]error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.Copy(h.scripts, found)
}

// problems returns what each stored plan names in vain, by the plan's name.
func (h *planHealth) problems() map[string][]string {
	stored := h.target.Node.Catalog().RecoveryPlans()
	if len(stored) == 0 {
		return nil
	}
	w := h.target.planNames()
	h.mu.Lock()
	w.Scripts = maps.Clone(h.scripts)
	h.mu.Unlock()
	out := map[string][]string{}
	for _, rp := range stored {
		p, err := h.parse(rp)
		if err != nil {
			out[rp.Name] = []string{"this version of Redoubt cannot read it"}
			continue
		}
		for _, f := range p.Missing(w) {
			if !slices.Contains(out[rp.Name], f.Message) {
				out[rp.Name] = append(out[rp.Name], f.Message)
			}
		}
	}
	return out
}

// ofPlans returns a reason for each plan that has problems.
func (h *planHealth) ofPlans() (out []health.Reason) {
	if h.target == nil {
		return nil
	}
	all := h.problems()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		text := all[name][0]
		if more := len(all[name]) - 1; more > 0 {
			text += fmt.Sprintf(" (and %d more, which redoubt plan list shows)", more)
		}
		out = append(out, health.PlanOutdated.New(name, text))
	}
	return out
}

// ofChecks returns a reason for each check script that a policy names and this node cannot run.
func (h *planHealth) ofChecks() []health.Reason {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.checks)
}

// watchScripts keeps the results about scripts current until ctx is done.
func (s *plans) watchScripts(ctx context.Context) {
	// The first pause lets the catalog catch up.
	for wait := restartGrace / 3; uptime.Sleep(ctx, wait) == nil; wait = uptime.UntilTick(scriptInterval) {
		s.lookForCheckScripts()
		s.lookForPlanScripts(ctx)
	}
}

// lookForCheckScripts covers all groups, because any node may become a group's owner.
func (s *plans) lookForCheckScripts() {
	wanted, err := s.target.Policies.CheckScripts()
	if err != nil { // Health reports the document that cannot be read.
		return
	}
	var found []health.Reason
	for _, script := range slices.Sorted(maps.Keys(wanted)) {
		if err := s.target.Checker.Missing(script); err != nil {
			found = append(found, health.CheckScriptMissing.For(wanted[script], s.node.Name, script, err.Error()))
		}
	}
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.checks = found
}

func (s *plans) lookForPlanScripts(ctx context.Context) {
	var wanted []plan.ScriptAt
	names := map[string]bool{}
	for _, rp := range s.target.Node.Catalog().RecoveryPlans() {
		names[rp.Name] = true
		if p, err := s.state.parse(rp); err == nil {
			wanted = append(wanted, p.Scripts()...)
		}
	}
	found := map[plan.ScriptAt]error{}
	if len(wanted) > 0 {
		found, _ = s.findScripts(ctx, s.target.planNames(), wanted)
	}
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	for _, at := range wanted {
		if _, answered := found[at]; !answered {
			found[at] = s.state.scripts[at]
		}
	}
	s.state.scripts = found
	maps.DeleteFunc(s.state.parsed, func(name string, _ parsedPlan) bool { return !names[name] })
}

// planNames returns what a plan may name, without the scripts.
func (t *Target) planNames() *plan.World {
	w, sources := &plan.World{}, map[string]bool{}
	for _, g := range t.Node.Catalog().Groups() {
		sources[g.Source] = true
		if erased := g.State == catalog.StateUnprotected && g.Baseline == 0; !erased {
			w.Groups = append(w.Groups, string(g.ID))
		}
	}
	w.Sources = slices.Sorted(maps.Keys(sources))
	for _, n := range t.Node.Catalog().Nodes() {
		w.Targets = append(w.Targets, string(n.ID))
	}
	return w
}

// findScripts asks each computer of w once about its scripts. unknown describes those that did not answer.
func (s *plans) findScripts(ctx context.Context, w *plan.World, wanted []plan.ScriptAt) (found map[plan.ScriptAt]error, unknown []string) {
	byNode := map[string][]string{}
	for _, at := range wanted {
		exists := slices.Contains(w.Targets, at.Node) || slices.Contains(w.Sources, at.Node)
		if exists && !slices.Contains(byNode[at.Node], at.Script) {
			byNode[at.Node] = append(byNode[at.Node], at.Script)
		}
	}
	found = map[plan.ScriptAt]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, scripts := range byNode {
		wg.Go(func() {
			errs, err := s.scripts.askAbout(ctx, s.peers, redoubt.NodeID(node), scripts)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unknown = append(unknown, fmt.Sprintf("cannot check the scripts on %s: %v", node, err))
			}
			for i, e := range errs {
				found[plan.ScriptAt{Node: node, Script: scripts[i]}] = e
			}
		})
	}
	wg.Wait()
	slices.Sort(unknown)
	return found, unknown
}

var _ plan.ScriptFinder = planSite{}

// NodesWith implements plan.ScriptFinder.
func (p planSite) NodesWith(ctx context.Context, scripts []string) []redoubt.NodeID {
	nodes := slices.DeleteFunc(p.target.Node.Catalog().Nodes(), func(n catalog.NodeInfo) bool { return !p.target.Node.Alive(n.ID) })
	able := askEach(nodes, len(nodes), func(n catalog.NodeInfo) redoubt.NodeID {
		if errs, err := p.scripts.askAbout(ctx, p.peers, n.ID, scripts); cmp.Or(err, errors.Join(errs...)) != nil {
			return ""
		}
		return n.ID
	})
	return slices.DeleteFunc(able, func(id redoubt.NodeID) bool { return id == "" })
}

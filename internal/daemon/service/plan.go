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

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/plan"
)

// plans keeps recovery plans (plan.go) and their runs (plan_run.go). What a run does to
// groups and nodes is in plan_site.go.
type plans struct {
	node    Node
	target  *Target
	peers   *peers
	scripts *scripts

	// DrivePlans sets these.
	driver *plan.Driver
	site   planSite
	points *points
}

// PutPlan stores a plan.
func (s *plans) PutPlan(ctx context.Context, r *adminv1.PutPlanRequest) (*adminv1.PutPlanResponse, error) {
	p, err := plan.Parse(r.GetText(), nil)
	if err != nil {
		return nil, &redoubt.Error{Op: "store plan", Err: err, Hint: "the format of plans is described in docs/guides/recovery-plans.md"}
	}
	for _, peer := range s.node.Screen.Older() { // A node of 0.6.0 would stop a run of a plan with this key.
		if peer.Role == pki.RoleTarget && len(p.Accept) > 0 {
			return nil, &redoubt.Error{Op: "store plan", Object: p.Name, Err: fmt.Errorf("%s is too old for the key accept: %w", peer, redoubt.ErrState), Hint: "upgrade all nodes first"}
		}
	}
	w, _ := s.planWorld(ctx, p)
	_, err = plan.Parse(r.GetText(), w)
	if err != nil && !r.GetForce() {
		return nil, &redoubt.Error{Op: "store plan", Object: p.Name, Err: err, Hint: "use --force to store the plan anyway"}
	}
	out := &adminv1.PutPlanResponse{Warnings: Faults(err)}
	if err := s.target.ensure(ctx, catalog.PutRecoveryPlan{Name: p.Name, Text: r.GetText(), Replaces: r.GetReplaces(), By: caller(ctx), Now: time.Now().UnixNano()}); err != nil {
		return nil, err
	}
	rp, _ := s.target.Node.Catalog().RecoveryPlan(p.Name)
	out.Plan = s.planInfo(rp)
	return out, nil
}

// ValidatePlan says everything that is wrong with a plan.
func (s *plans) ValidatePlan(ctx context.Context, r *adminv1.ValidatePlanRequest) (*adminv1.ValidatePlanResponse, error) {
	out := &adminv1.ValidatePlanResponse{}
	// What it names is looked for as far as it can be read.
	p, _ := plan.Read(r.GetText())
	w, unknown := s.planWorld(ctx, p)
	_, err := plan.Parse(r.GetText(), w)
	out.Name, out.Unknown, out.Faults = p.Name, unknown, Faults(err)
	return out, nil
}

// Faults returns the faults of a plan or a policy that err lists, if it is such a list.
func Faults(err error) (out []*adminv1.PlanFault) {
	fs, _ := errors.AsType[config.Faults](err)
	for _, f := range fs {
		out = append(out, &adminv1.PlanFault{Line: uint32(f.Line), Column: uint32(f.Column), Key: f.Key, Message: f.Message, Hint: f.Hint})
	}
	return out
}

// askScripts bounds the question to one node.
const askScripts = 10 * time.Second

// planWorld is what the plan is held against. unknown says what no node could tell.
func (s *plans) planWorld(ctx context.Context, p *plan.Plan) (w *plan.World, unknown []string) {
	w = &plan.World{Scripts: map[plan.ScriptAt]error{}}
	sources := map[string]bool{}
	for _, g := range s.target.Node.Catalog().Groups() {
		w.Groups = append(w.Groups, string(g.ID))
		sources[g.Source] = true
	}
	w.Sources = slices.Sorted(maps.Keys(sources))
	for _, n := range s.target.Node.Catalog().Nodes() {
		w.Targets = append(w.Targets, string(n.ID))
	}
	byNode := map[string][]string{}
	for _, at := range p.Scripts() {
		if slices.Contains(w.Targets, at.Node) || slices.Contains(w.Sources, at.Node) {
			byNode[at.Node] = append(byNode[at.Node], at.Script)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, scripts := range byNode {
		wg.Go(func() {
			errs, err := s.askScripts(ctx, redoubt.NodeID(node), scripts)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unknown = append(unknown, fmt.Sprintf("cannot check the scripts on %s: %v", node, err))
				return
			}
			for i, e := range errs {
				w.Scripts[plan.ScriptAt{Node: node, Script: scripts[i]}] = e
			}
		})
	}
	wg.Wait()
	slices.Sort(unknown)
	return w, unknown
}

// askScripts asks a node what is wrong with scripts of its.
func (s *plans) askScripts(ctx context.Context, node redoubt.NodeID, scripts []string) ([]error, error) {
	if node == redoubt.NodeID(s.node.Name) {
		return s.scripts.checkScripts(scripts), nil
	}
	r, err := callDaemon(ctx, s.peers, node, askScripts, client.CheckPlanScripts, &adminv1.CheckPlanScriptsRequest{Scripts: scripts})
	if err != nil {
		return nil, err
	}
	if len(r.Errors) != len(scripts) || len(r.Hints) != len(scripts) {
		return nil, &redoubt.Error{Op: "check the scripts on", Object: string(node), Err: redoubt.ErrVersion}
	}
	out := make([]error, len(scripts))
	for i, msg := range r.Errors {
		if msg != "" {
			out[i] = &redoubt.Error{Op: "use script", Object: scripts[i], Err: errors.New(msg), Hint: r.Hints[i]}
		}
	}
	return out, nil
}

// ListPlans returns the plans, and what became of their runs.
func (s *plans) ListPlans(ctx context.Context, r *adminv1.ListPlansRequest) (*adminv1.ListPlansResponse, error) {
	out := &adminv1.ListPlansResponse{}
	for _, rp := range s.target.Node.Catalog().RecoveryPlans() {
		out.Plans = append(out.Plans, s.planInfo(rp))
	}
	return out, nil
}

// GetPlan returns one plan with its text.
func (s *plans) GetPlan(ctx context.Context, r *adminv1.GetPlanRequest) (*adminv1.GetPlanResponse, error) {
	rp, err := s.plan(r.GetName())
	if err != nil {
		return nil, err
	}
	out := s.planInfo(rp)
	out.Text = rp.Text
	return &adminv1.GetPlanResponse{Plan: out}, nil
}

func (s *plans) plan(name string) (catalog.RecoveryPlan, error) {
	rp, ok := s.target.Node.Catalog().RecoveryPlan(name)
	if !ok {
		return rp, &redoubt.Error{Op: "find plan", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt plan list` to see the plans"}
	}
	return rp, nil
}

// planInfo describes a plan without its text.
func (s *plans) planInfo(rp catalog.RecoveryPlan) *adminv1.RecoveryPlan {
	out := &adminv1.RecoveryPlan{Name: rp.Name, Version: rp.Version, By: rp.By, At: admin.FromNanos(rp.At)}
	if p, err := plan.Stored(rp.Text); err == nil {
		out.Description, out.Groups = p.Description, p.GroupNames()
	}
	runs := s.target.Node.Catalog().Runs(rp.Name)
	slices.Reverse(runs)
	for i := range runs {
		info := s.planRun(&runs[i])
		info.Steps = nil
		out.Runs = append(out.Runs, info)
	}
	return out
}

// DeletePlan forgets a plan and its runs.
func (s *plans) DeletePlan(ctx context.Context, r *adminv1.DeletePlanRequest) (*adminv1.DeletePlanResponse, error) {
	_, err := s.target.Node.Propose(ctx, catalog.PutRecoveryPlan{Name: r.GetName(), By: caller(ctx), Now: time.Now().UnixNano()})
	if err != nil {
		return nil, err
	}
	return &adminv1.DeletePlanResponse{}, nil
}

// PredictPlan says what a run would do, how long it would take, and what its groups would find.
func (s *plans) PredictPlan(ctx context.Context, r *adminv1.PredictPlanRequest) (*adminv1.PredictPlanResponse, error) {
	rp, err := s.plan(r.GetName())
	if err != nil {
		return nil, err
	}
	kind, direction, err := runKind(r.GetKind(), r.GetDirection())
	if err != nil {
		return nil, err
	}
	p, err := plan.Stored(rp.Text)
	if err != nil {
		return nil, &redoubt.Error{Op: "read plan", Object: rp.Name, Err: err}
	}
	e := plan.Predict(p, kind, direction, plan.Timings(s.target.Node.Catalog().Runs(rp.Name), direction))
	out := &adminv1.PredictPlanResponse{Plan: rp.Name, Version: rp.Version, Kind: kind.String(), Direction: direction.String(),
		Expected: durationpb.New(e.Expected), Worst: durationpb.New(e.Worst)}
	var placed map[redoubt.GroupID]redoubt.NodeID
	if direction == catalog.RunFailover {
		placed, out.Nodes = s.predictNodes(p.Steps(kind, direction))
	}
	for _, st := range e.Steps {
		if st.Step.Type == catalog.TaskGroup {
			st.Step.Node = cmp.Or(st.Step.Node, string(placed[redoubt.GroupID(st.Step.Group.Name)]))
		}
		out.Steps = append(out.Steps, &adminv1.PredictedStep{Key: st.Step.Key, Type: st.Step.Type.String(), Node: st.Step.Node, What: st.Step.What(), Batch: uint32(st.Batch),
			Expected: durationpb.New(st.Expected), Worst: durationpb.New(st.Worst), Measured: uint32(st.Measured), Assumes: st.Assumes})
	}
	if out.Groups, err = s.preview(ctx, rp, p, kind, direction, r.GetPoint(), placed); err != nil || kind == catalog.RunTest {
		return out, err
	}
	out.Consequences, err = s.ofRun(ctx, &catalog.Run{Plan: rp.Name, Text: rp.Text, Kind: kind, Direction: direction}, "")
	return out, err
}

// runKind reads the kind and the direction of a run.
func runKind(kind, direction string) (k catalog.RunKind, d catalog.RunDirection, err error) {
	d = catalog.RunFailover
	if direction != "" {
		err = d.UnmarshalText([]byte(direction))
	}
	if err = errors.Join(k.UnmarshalText([]byte(kind)), err); err == nil && d == catalog.RunFailback && k != catalog.RunPlanned {
		err = &redoubt.Error{Op: "start plan", Err: fmt.Errorf("a failback is always planned: %w", redoubt.ErrInvalid), Hint: "use --kind planned --direction failback"}
	}
	return k, d, err
}

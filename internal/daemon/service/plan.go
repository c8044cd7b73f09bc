package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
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
	state   *planHealth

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
	for _, peer := range s.node.Screen.Older() { // A node of 0.6.0 would stop a run of such a plan.
		if feature := newFeature(p); peer.Role == pki.RoleTarget && feature != "" {
			return nil, &redoubt.Error{Op: "store plan", Object: p.Name, Err: fmt.Errorf("%s is too old for %s: %w", peer, feature, redoubt.ErrState), Hint: "upgrade all nodes first"}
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
	s.state.noteScripts(w.Scripts)
	out.Plan = s.planInfo(ctx, rp, s.state.problems())
	return out, nil
}

// newFeature names something in the plan that version 0.6.0 cannot read, or returns "".
func newFeature(p *plan.Plan) string {
	if len(p.Accept) > 0 {
		return "the key accept"
	}
	for _, a := range p.Actions() {
		for _, name := range a.Operators {
			if redoubt.ValidName("operator", name) != nil {
				return "an operator's name such as " + name
			}
		}
	}
	return ""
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

// planWorld is what the plan is held against. unknown says what no node could tell.
func (s *plans) planWorld(ctx context.Context, p *plan.Plan) (w *plan.World, unknown []string) {
	w = s.target.planNames()
	w.Scripts, unknown = s.findScripts(ctx, w, p.Scripts())
	return w, unknown
}

// ListPlans returns the plans, and what became of their runs.
func (s *plans) ListPlans(ctx context.Context, r *adminv1.ListPlansRequest) (*adminv1.ListPlansResponse, error) {
	out, problems := &adminv1.ListPlansResponse{}, s.state.problems()
	for _, rp := range s.target.Node.Catalog().RecoveryPlans() {
		out.Plans = append(out.Plans, s.planInfo(ctx, rp, problems))
	}
	return out, nil
}

// GetPlan returns one plan with its text.
func (s *plans) GetPlan(ctx context.Context, r *adminv1.GetPlanRequest) (*adminv1.GetPlanResponse, error) {
	rp, err := s.plan(r.GetName())
	if err != nil {
		return nil, err
	}
	out := s.planInfo(ctx, rp, s.state.problems())
	out.Text = planTextFor(ctx, rp.Text)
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
func (s *plans) planInfo(ctx context.Context, rp catalog.RecoveryPlan, problems map[string][]string) *adminv1.RecoveryPlan {
	out := &adminv1.RecoveryPlan{Name: rp.Name, Version: rp.Version, By: rp.By, At: admin.FromNanos(rp.At), Problems: problems[rp.Name]}
	if p, err := s.state.parse(rp); err == nil {
		out.Description, out.Groups = p.Description, p.GroupNames()
	}
	runs := s.target.Node.Catalog().Runs(rp.Name)
	slices.Reverse(runs)
	for i := range runs {
		info := s.planRun(ctx, &runs[i])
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
	if !seesArguments(ctx) {
		p.HideArguments()
	}
	steps := plan.Relocate(ctx, s.target.Node.Catalog(), s.site, &catalog.Run{}, p.Steps(kind, direction))
	e := plan.Predict(p, kind, direction, plan.Timings(s.target.Node.Catalog().Runs(rp.Name), direction))
	out := &adminv1.PredictPlanResponse{Plan: rp.Name, Version: rp.Version, Kind: kind.String(), Direction: direction.String(),
		Expected: durationpb.New(e.Expected), Worst: durationpb.New(e.Worst)}
	var placed map[redoubt.GroupID]redoubt.NodeID
	if direction == catalog.RunFailover {
		placed, out.Nodes = s.predictNodes(steps)
	}
	for i, st := range e.Steps { // They are the first of steps.
		st.Step = steps[i]
		if st.Step.Type == catalog.TaskGroup {
			st.Step.Node = cmp.Or(st.Step.Node, string(placed[redoubt.GroupID(st.Step.Group.Name)]))
		}
		out.Steps = append(out.Steps, &adminv1.PredictedStep{Key: st.Step.Key, Type: st.Step.Type.String(), Node: st.Step.Node, What: st.Step.What(), Batch: uint32(st.Batch),
			Expected: durationpb.New(st.Expected), Worst: durationpb.New(st.Worst), Measured: uint32(st.Measured), Assumes: st.Assumes})
	}
	if out.Groups, err = s.preview(ctx, rp, p, steps, kind, direction, r.GetPoint(), placed); err != nil || kind == catalog.RunTest {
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

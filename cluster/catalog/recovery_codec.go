package catalog

import (
	"cmp"
	"maps"
	"slices"
)

func (cd *coder) recoveryPlan(p *RecoveryPlan) {
	cd.str(&p.Name, maxName, "plan")
	cd.uvar(&p.Version)
	cd.bytes(&p.Text, MaxPlanText, "text")
	cd.str(&p.By, maxAddr, "name")
	cd.i64(&p.At)
	cd.uvar(&p.Runs)
	sortedMap(cd, &p.Took, cmp.Compare, maxTimed, "number of recovery plan steps with a recorded duration", func(key *string, times *[]Timing) {
		cd.str(key, MaxStepKey, "step")
		if _, twice := p.Took[*key]; twice {
			cd.bad("a plan has two timing records for one step")
		}
		list(cd, times, keptTimes, "number of measurements", func(t *Timing) {
			cd.runKind(&t.Kind)
			cd.span(&t.Took)
		})
	})
}

// maxTimed bounds the steps of a plan of which measurements are kept: those of
// steps that the plan had once are among them.
const maxTimed = 2 * MaxRunSteps

func (cd *coder) runKind(k *RunKind) { knownEnum(cd, k, runKinds, "kind of run") }

func (cd *coder) run(r *Run) {
	cd.str(&r.Plan, maxName, "plan")
	cd.uvar(&r.Number)
	cd.uvar(&r.Version)
	cd.bytes(&r.Text, MaxPlanText, "text")
	cd.runKind(&r.Kind)
	knownEnum(cd, &r.Direction, runDirections, "direction")
	cd.str(&r.Point, maxAddr, "point")
	cd.str(&r.By, maxAddr, "name")
	cd.i64(&r.Started)
	cd.i64(&r.Ended)
	knownEnum(cd, &r.State, runStates, "state of a run")
	cd.nodeID(&r.Holder)
	cd.uvar(&r.Term)
	list(cd, &r.Steps, MaxRunSteps, "number of steps", cd.runStep)
}

func (cd *coder) runStep(s *RunStep) {
	cd.str(&s.Key, MaxStepKey, "step")
	knownEnum(cd, &s.Type, taskTypes, "type of step")
	knownEnum(cd, &s.State, taskStates, "state of a step")
	cd.uvar(&s.Attempt)
	cd.nodeID(&s.Node)
	cd.uvar(&s.Mark)
	cd.i64(&s.Started)
	cd.i64(&s.Ended)
	cd.str(&s.By, maxAddr, "name")
	cd.str(&s.Error, maxStepText, "error")
	cd.str(&s.Hint, maxStepText, "hint")
	cd.uvar(&s.Bytes)
	cd.bytes(&s.Digest, maxDigest, "digest")
	cd.bytes(&s.Output, MaxStepOutput, "output")
}

const maxDigest = 32

// What a recPlan record holds.
const (
	planRecord = 1
	runRecord  = 2
)

// recovery writes every plan with its runs behind it; nothing if there are none.
func (w *snapshotWriter) recovery(s *state) {
	for _, name := range slices.Sorted(maps.Keys(s.plans)) {
		w.record(recPlan, func(cd *coder) { cd.put(planRecord); cd.recoveryPlan(s.plans[name]) })
		for _, r := range s.runsOf(name) {
			w.record(recPlan, func(cd *coder) { cd.put(runRecord); cd.run(r) })
		}
	}
}

func (s *state) loadRecovery(cd *coder) {
	switch read(cd.u8) {
	case planRecord:
		p := read(cd.recoveryPlan)
		if _, twice := s.plans[p.Name]; twice || len(s.plans) >= MaxRecoveryPlans {
			cd.bad("a plan record is invalid")
			return
		}
		s.plans[p.Name] = &p
	case runRecord:
		r := read(cd.run)
		p, ok := s.plans[r.Plan]
		if _, twice := s.runs[r.key()]; twice || !ok || r.Number > p.Runs {
			cd.bad("the record of a recovery plan's run is invalid, or its plan is unknown")
			return
		}
		s.runs[r.key()] = &r
	default:
		cd.bad("a recovery plan record has an unknown subtype")
	}
}

package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// World is what a plan is held against: what is there.
type World struct {
	Groups  []string // that the secondary knows
	Targets []string // its master targets
	Sources []string // the hosts of the groups
	// Scripts says what is wrong with a script at a node; nil: nothing, or
	// not known.
	Scripts map[ScriptAt]error
}

// ScriptAt is a script at a node.
type ScriptAt struct{ Node, Script string }

// Scripts returns which scripts the plan wants at which nodes, each once, in the plan's order.
func (p *Plan) Scripts() (out []ScriptAt) {
	for _, a := range p.Actions() {
		at := ScriptAt{cmp.Or(a.Node, p.Node), a.Script}
		if a.Script != "" && at.Node != "" && !slices.Contains(out, at) {
			out = append(out, at)
		}
	}
	return out
}

// Missing returns a fault, without a line, for each name in the plan that the world lacks.
func (p *Plan) Missing(w *World) config.Faults {
	k := &checker{p: p}
	k.world(w)
	return k.Faults
}

func (k *checker) world(w *World) {
	k.target("node", k.p.Node, w)
	for i := range k.p.Stages {
		s := &k.p.Stages[i]
		for j, g := range s.Groups {
			key := fmt.Sprintf("stages[%d].groups[%d]", i, j)
			if g.Name != "" && !slices.Contains(w.Groups, g.Name) {
				k.Add(key+".name", fmt.Sprintf("there is no group %q", g.Name), known("groups", w.Groups))
			}
			k.target(key+".node", g.Node, w)
		}
		for _, l := range s.lists() {
			for j := range l.actions {
				k.scriptIn(fmt.Sprintf("stages[%d].%s[%d]", i, l.name, j), &l.actions[j], w)
			}
		}
	}
}

func (k *checker) target(key, node string, w *World) {
	if node != "" && !slices.Contains(w.Targets, node) {
		k.Add(key, fmt.Sprintf("there is no secondary node %q", node), known("secondary nodes", w.Targets))
	}
}

func (k *checker) scriptIn(key string, a *Action, w *World) {
	if a.Script == "" {
		return
	}
	if a.Node != "" && !slices.Contains(w.Targets, a.Node) && !slices.Contains(w.Sources, a.Node) {
		k.Add(key+".node", fmt.Sprintf("there is no node %q", a.Node), known("nodes", append(slices.Clone(w.Targets), w.Sources...)))
		return
	}
	at := ScriptAt{cmp.Or(a.Node, k.p.Node), a.Script}
	if err := w.Scripts[at]; err != nil {
		k.Add(key+".script", "on "+at.Node+": "+err.Error(), redoubt.Hint(err))
	}
}

func known(what string, names []string) string {
	if len(names) == 0 {
		return "there are no " + what
	}
	return what + ": " + strings.Join(names, ", ")
}

package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// acceptable lists the kinds of consequences that a plan can accept, as package admin names them.
var acceptable = []string{"clients", "writes", "irreversible"}

// checker collects what is wrong with a plan.
type checker struct {
	p *Plan
	config.Faults
}

func (k *checker) optionalName(key, what, s string) {
	if s != "" {
		k.CheckName(key, what, s)
	}
}

// person accepts the names under which people sign in, such as e-mail addresses.
func (k *checker) person(key, name string) {
	if pki.CheckPersonName(name) != nil || strings.Contains(name, "/") {
		k.Add(key, fmt.Sprintf("%.40q is not a valid name", name), "write the name or e-mail address with which the operator signs in, without a role")
	}
}

func (k *checker) text(key, s string) {
	if len(s) > maxText || strings.ContainsRune(s, 0) {
		k.Add(key, "is too long or contains a zero byte", fmt.Sprintf("use at most %d bytes", maxText))
	}
}

func (k *checker) plan() {
	p := k.p
	if p.Version != formatVersion {
		k.Add("version", fmt.Sprintf("%d is not supported", p.Version), fmt.Sprintf("write version: %d", formatVersion))
	}
	k.CheckName("name", "plan", p.Name)
	k.text("description", p.Description)
	k.optionalName("node", "node", p.Node)
	k.kinds("unattended", p.Unattended)
	for i, kind := range p.Accept {
		if !slices.Contains(acceptable, kind) {
			k.Add(fmt.Sprintf("accept[%d]", i), fmt.Sprintf("%q is not a kind of consequence", kind), "the kinds are "+strings.Join(acceptable, ", "))
		}
	}
	if len(p.Stages) == 0 || len(p.Stages) > maxStages {
		k.Add("stages", fmt.Sprintf("the plan has %d stages", len(p.Stages)), fmt.Sprintf("a plan needs 1 to %d stages", maxStages))
	}
	stages, groups := map[string]string{}, map[string]string{}
	for i := range p.Stages {
		key := fmt.Sprintf("stages[%d]", i)
		k.CheckName(key+".name", "stage", p.Stages[i].Name)
		k.CheckUnique(stages, p.Stages[i].Name, key+".name")
		k.stage(key, &p.Stages[i], groups)
	}
	if len(groups) == 0 && len(p.Stages) > 0 {
		k.Add("stages", "none of the stages contains a group", "add to a stage: groups: [{name: GROUP}]")
	}
	for kind := catalog.RunTest; kind <= catalog.RunUnplanned; kind++ {
		if n := len(p.Steps(kind, catalog.RunFailover)); n > catalog.MaxRunSteps {
			k.Add("stages", fmt.Sprintf("the plan has %d steps", n), fmt.Sprintf("use at most %d steps", catalog.MaxRunSteps))
			return
		}
	}
}

func (k *checker) kinds(key string, kinds []catalog.RunKind) {
	seen := map[string]string{}
	for i, w := range kinds {
		k.CheckUnique(seen, w.String(), fmt.Sprintf("%s[%d]", key, i))
	}
}

func (k *checker) stage(key string, s *Stage, groups map[string]string) {
	if len(s.Pre)+len(s.Groups)+len(s.Post)+len(s.Cleanup) == 0 {
		k.Add(key, "the stage is empty", "add one of the keys pre, groups, post or cleanup")
	}
	for i, g := range s.Groups {
		at := fmt.Sprintf("%s.groups[%d]", key, i)
		k.CheckName(at+".name", "group", g.Name)
		k.CheckUnique(groups, g.Name, at+".name")
		k.optionalName(at+".node", "node", g.Node)
		if _, err := config.ParseNetwork(g.RescueAddress); err != nil {
			k.Add(at+".rescue_address", fmt.Sprintf("%q is not a network configuration", g.RescueAddress), redoubt.Hint(err))
		}
	}
	names := map[string]string{}
	for _, l := range s.lists() {
		for i := range l.actions {
			at := fmt.Sprintf("%s.%s[%d]", key, l.name, i)
			a := &l.actions[i]
			k.CheckName(at+".name", "action", a.Name)
			k.CheckUnique(names, a.Name, at+".name")
			k.action(at, a, l.name == "cleanup")
		}
	}
}

// actionList is one of a stage's lists of actions.
type actionList struct {
	name    string
	actions []Action
}

func (s *Stage) lists() []actionList {
	return []actionList{{"pre", s.Pre}, {"post", s.Post}, {"cleanup", s.Cleanup}}
}

func (k *checker) action(key string, a *Action, cleanup bool) {
	k.kinds(key+".when", a.When)
	switch {
	case a.Script == "" && a.Confirm == "":
		k.Add(key, "the action is empty", "add script: FILE or confirm: TEXT")
	case a.Script != "" && a.Confirm != "":
		k.Add(key+".confirm", "an action cannot have both \"confirm\" and \"script\"", "write one action for the script and another for the confirmation")
	case a.Script != "":
		k.script(key, a)
	default:
		k.confirm(key, a, cleanup)
	}
	if a.OnError != "" && a.OnError != "stop" && a.OnError != "continue" {
		k.Add(key+".on_error", strconv.Quote(a.OnError)+" is not valid", "use stop or continue")
	}
	if a.Timeout != nil && (a.Timeout.Std() < minTimeout || a.Timeout.Std() > hook.MaxLimit) {
		k.Add(key+".timeout", a.Timeout.String()+" is out of range", fmt.Sprintf("use a value from %s to %s", minTimeout, hook.MaxLimit))
	}
	switch {
	case a.Direction == catalog.RunFailback && cleanup:
		k.Add(key+".direction", "cleanup actions do not run in a failback", "")
	case a.Direction == catalog.RunFailback && len(a.When) > 0 && !slices.Contains(a.When, catalog.RunPlanned):
		k.Add(key+".when", "the action never runs", "a failback is always a planned run, so the \"when\" list must include \"planned\"")
	}
}

func (k *checker) script(key string, a *Action) {
	k.CheckName(key+".script", "script", a.Script)
	k.optionalName(key+".node", "node", a.Node)
	if a.Node == "" && k.p.Node == "" {
		k.Add(key+".node", "is missing", "name the node whose script directory has "+a.Script+", or set node for the whole plan")
	}
	if len(a.Args) > maxArgs {
		k.Add(key+".args", fmt.Sprintf("the script has %d arguments", len(a.Args)), fmt.Sprintf("use at most %d arguments", maxArgs))
	}
	for i, arg := range a.Args {
		at := fmt.Sprintf("%s.args[%d]", key, i)
		k.text(at, arg)
		if arg == Hidden {
			k.Add(at, "is hidden, because the text comes from a viewer or from the event log", "write the real argument, or get the plan again as an operator")
		}
	}
	if len(a.Operators) > 0 {
		k.Add(key+".operators", "applies only to confirmations (actions with a \"confirm\" key)", "")
	}
}

func (k *checker) confirm(key string, a *Action, cleanup bool) {
	k.text(key+".confirm", a.Confirm)
	for what, given := range map[string]bool{"args": len(a.Args) > 0, "node": a.Node != "", "leave": a.Leave} {
		if given {
			k.Add(key+"."+what, "applies only to scripts", "")
		}
	}
	for i, o := range a.Operators {
		k.person(fmt.Sprintf("%s.operators[%d]", key, i), o)
	}
	if cleanup {
		k.Add(key+".confirm", "a cleanup action may not ask an operator for confirmation", "use only script actions in the \"cleanup\" list")
	}
	for _, kind := range k.p.Unattended {
		if a.runs(kind, catalog.RunFailover) || kind == catalog.RunPlanned && a.runs(kind, catalog.RunFailback) {
			k.Add(key+".confirm", "the action waits for an operator, but the plan lists "+kind.String()+" runs as unattended", "use the action's \"when\" key to limit the action to other kinds of run")
		}
	}
}

package plan

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Relocate gives other nodes to the steps whose node is gone, and notes the plan's node in Step.Gone.
//
// A script may need the disks that its node serves. So if a removed node was to run scripts, all of
// its steps go to one substitute that has all these scripts, and stay there for the rest of the run.
// Without a substitute the steps get no node: groups are then placed as usual, and scripts fail.
func Relocate(ctx context.Context, c *catalog.Catalog, site Site, r *catalog.Run, steps []Step) []Step {
	out, substitutes := slices.Clone(steps), map[string]string{}
	for i := range out {
		s := &out[i]
		n, known := c.Node(redoubt.NodeID(s.Node))
		switch {
		case s.Node == "":
		case n.State == catalog.NodeRemoved:
			if _, chosen := substitutes[s.Node]; !chosen {
				substitutes[s.Node] = substitute(ctx, c, site, r, steps, s.Node)
			}
			s.Gone, s.Node = s.Node, substitutes[s.Node]
		case !known && s.Group != nil: // The node of a script may be a host.
			s.Gone, s.Node = s.Node, ""
		}
	}
	return out
}

// substitute returns the node that does the steps of a removed one, or "".
func substitute(ctx context.Context, c *catalog.Catalog, site Site, r *catalog.Run, steps []Step, removed string) string {
	steps = slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return s.Node != removed })
	var scripts []string
	var used []redoubt.NodeID
	for _, s := range steps {
		if s.Action != nil && !slices.Contains(scripts, s.Action.Script) {
			scripts = append(scripts, s.Action.Script)
		}
		if st := r.Step(s.Key); st != nil && isMember(c, st.Node) {
			used = append(used, st.Node)
		}
	}
	finder, ok := site.(ScriptFinder)
	if !ok || len(scripts) == 0 {
		return ""
	}
	able := finder.NodesWith(ctx, scripts)
	if len(able) == 0 {
		return ""
	}
	firstUsed := slices.IndexFunc(able, func(n redoubt.NodeID) bool { return slices.Contains(used, n) })
	return string(able[max(firstUsed, 0)])
}

func isMember(c *catalog.Catalog, id redoubt.NodeID) bool {
	n, ok := c.Node(id)
	return ok && n.State.Member()
}

// Relocated returns a warning if the step does not run where the plan says, and otherwise "".
func (s *Step) Relocated() string {
	if s.Gone == "" || s.Node == "" {
		return ""
	}
	return fmt.Sprintf("the plan names %s, which is not a node of the site any more; %s takes its place", s.Gone, s.Node)
}

// noSubstitute is the error of a script whose node was removed.
func noSubstitute(run string, s Step) error {
	return &redoubt.Error{Op: "run script", Object: s.Action.Script,
		Err:  fmt.Errorf("node %s was removed from the site, and no running node has all of its scripts: %w", s.Gone, redoubt.ErrNotFound),
		Hint: fmt.Sprintf("install the scripts on a node and run redoubt plan resume %s, or do the step by hand and add --skip %s", run, s.Key)}
}

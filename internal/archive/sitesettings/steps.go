package sitesettings

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// The names of settings. Those that end with a space are followed by the name of their object.
const (
	settingArchive      = "archive"
	settingChannel      = "alert channel "
	settingTiming       = "alert timing"
	settingLocks        = "lock settings"
	settingLabels       = "labels of "
	settingPolicy       = "policy "
	settingPlan         = "plan "
	settingLink         = "bandwidth limit "
	settingMapping      = "VM mappings"
	settingGroupMapping = "VM mappings of "
	settingRetention    = "retention of "
	settingLock         = "lock of "
	settingForwarding   = "event forwarding"
	settingVCenter      = "vCenter"
	settingDelay        = "delay of deletions"
	settingSafeguards   = "safeguards"
)

// An Action is what a step does to a setting.
type Action string

// The actions.
const (
	None   Action = "none"
	Add    Action = "add"
	Change Action = "change"
	Remove Action = "remove"
	Cancel Action = "cancel" // of a pending request
)

// A Step gives a site one setting. Its texts contain no secrets.
type Step struct {
	Setting, Value string
	Action         Action
	Diff           []string // lines that start with "- ", "+ " or "~ "
	Warnings       []string
	Foreseen       []string // warnings for a dry run, which the response of Apply has too
	Err            error    // why it cannot be applied now
	Deferred       bool     // Err only says that its group does not exist yet
	Needs          []string // earlier settings that must be in force first
	Apply          func(context.Context) (response any, _ error)

	// Call is the request that Apply sends, if the daemon assesses what that would destroy.
	Call proto.Message
	// Accepted says that Apply accepts those consequences, because Options.Shorten does.
	Accepted bool

	// Contradicts is the setting whose pending request a Cancel step ends.
	Contradicts string
	// Waiting is the pending request that already asks for the change, and runs by itself. Do not apply the step then.
	Waiting *adminv1.HeldRequest

	withSecrets *adminv1.CheckSettingRequest // has the call of Apply, if a request would not store that
}

// Blocked returns an error if the step needs one of the settings that are not in force yet.
func (s Step) Blocked(notInForce []string) error {
	for _, setting := range s.Needs {
		if slices.Contains(notInForce, setting) {
			return refusal(redoubt.ErrState, "repeat this command afterwards", "it must wait for the change of %s", setting)
		}
	}
	return nil
}

// Options say what steps may do.
type Options struct {
	Prune   bool // remove what the settings lack, unless their field is nil
	Shorten bool // shorten the retention of existing groups
}

// A planner compares the wanted settings with a site's.
type planner struct {
	Options
	want  *Settings
	site  *Site
	steps []Step

	batch        *policyBatch
	mappingEdits []*adminv1.MapMachinesRequest // of the steps so far
}

// Steps compares the settings with a site's, and returns the steps in the order in which to apply
// them. It changes nothing, and finds the errors that can be known beforehand.
func (s *Settings) Steps(ctx context.Context, site *Site, o Options) []Step {
	p := &planner{Options: o, want: s, site: site}
	p.archive(ctx) // It is first because only the attempt shows whether the bucket works.
	p.channels(ctx)
	p.timing()
	p.forwarding()
	p.lockSettings()
	p.labelsAndPolicies(ctx)
	p.plans(ctx)
	p.links()
	p.mappings(ctx)
	p.retention(ctx)
	p.locks(ctx)
	p.shares(ctx)
	p.vcenter(ctx)
	p.safeguards(ctx) // They are last, so that new approvers need not approve the other steps.
	return p.steps
}

// add appends the step that changes a setting from one value to another, each of which is nil if
// the setting is absent. The result is valid until the next call.
func (p *planner) add(setting, value string, from, to any, apply func(context.Context) (any, error)) *Step {
	s := Step{Setting: setting, Value: value, Action: Change, Diff: diff(from, to), Apply: apply}
	switch {
	case len(s.Diff) == 0:
		s.Action = None
	case from == nil:
		s.Action = Add
	case to == nil:
		s.Action = Remove
	}
	p.steps = append(p.steps, s)
	return &p.steps[len(p.steps)-1]
}

// diff returns the single values that only one side has, so the order of keys does not matter.
func diff(from, to any) []string {
	only := func(prefix string, a, b []string) (lines []string) {
		b = slices.Sorted(slices.Values(b))
		for _, line := range a {
			if _, found := slices.BinarySearch(b, line); !found {
				lines = append(lines, prefix+line)
			}
		}
		return lines
	}
	before, after := linesOf(from), linesOf(to)
	return append(only("- ", before, after), only("+ ", after, before)...)
}

func linesOf(v any) []string {
	if v == nil {
		return nil
	}
	return config.TreeOf(v).Lines("")
}

// find returns m[key], or an untyped nil for add.
func find[V any](m map[string]V, key string) any {
	if v, ok := m[key]; ok {
		return v
	}
	return nil
}

// pruned returns the keys of has that are to be removed. Nothing is removed for a nil want.
func pruned[V, W any](o Options, has map[string]V, want map[string]W) []string {
	return slices.DeleteFunc(sortedKeys(has), func(key string) bool {
		_, wanted := want[key]
		return wanted || want == nil || !o.Prune
	})
}

// byName indexes a list, and returns nil for nil.
func byName[T, V any](list []T, entry func(T) (string, V)) map[string]V {
	if list == nil {
		return nil
	}
	m := map[string]V{}
	for _, x := range list {
		name, v := entry(x)
		m[name] = v
	}
	return m
}

func call[Q, R any](method func(context.Context, Q) (R, error), q Q) func(context.Context) (any, error) {
	return func(ctx context.Context) (any, error) { return method(ctx, q) }
}

// check asks the node whether it would refuse a step that changes something, and reports whether it would not.
func (p *planner) check(ctx context.Context, s *Step, q *adminv1.CheckSettingRequest) bool {
	if s.Action == None || s.Err != nil || !p.site.canCheck() {
		return false
	}
	_, s.Err = p.site.client.CheckSetting(ctx, q)
	return s.Err == nil
}

// compareSecrets turns a step that changes nothing else into a change if its secrets differ.
func (p *planner) compareSecrets(ctx context.Context, s *Step, q *adminv1.CheckSettingRequest) {
	if s.Action != None || s.Err != nil {
		return
	}
	if !p.site.canCheck() {
		s.Warnings = append(s.Warnings, "its secrets were not compared, because only an operator may do that")
		return
	}
	r, err := p.site.client.CheckSetting(ctx, q)
	if s.Err = err; r.GetSecretsDiffer() {
		s.Action, s.Diff = Change, []string{"~ a secret changes"}
	}
}

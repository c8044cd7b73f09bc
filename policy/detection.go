package policy

import (
	"slices"
	"strings"
)

// KeyDetectionOff lists the groups in which the secondary site does not look for mass encryption.
const KeyDetectionOff = "detection_off"

func listsGroup(list, group string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(name string) bool { return name == group || name == "*" })
}

func (r *reader) detection() {
	if r.DetectionOff == nil {
		return
	}
	if len(r.Match.Groups) > 0 {
		r.Add(KeyDetectionOff, "cannot be combined with match.groups, because an intruder on a host could set those labels", "move the key to a policy that matches only hosts, or everything")
	}
	for _, name := range r.DetectionOff {
		if name != "*" {
			r.CheckName(KeyDetectionOff, "group", name)
		}
	}
	r.policy.Values[KeyDetectionOff] = strings.Join(slices.Compact(slices.Sorted(slices.Values(r.DetectionOff))), ",")
}

package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

// Protection has the values that decide how well the secondary site protects a group, by key. A
// key that is absent has its default. Retention and its lock have their own place in the catalog.
type Protection map[string]string

// ProtectionKeys are the keys of a Protection. The last three decide when a group raises an alert.
var ProtectionKeys = []string{KeyArchive, KeyChecks, KeyRPO, KeyShutdownGrace, KeyDetectionOff}

// Protection returns what the policies ask for the group with this name and these labels. It agrees
// with Decide, but is cheap enough to be called for every group in every status.
func (s Set) Protection(group string, labels Labels) Protection {
	p := Protection{}
	for _, key := range ProtectionKeys {
		p.Set(key, s.value(key, labels))
	}
	delete(p, KeyDetectionOff)
	if listsGroup(s.value(KeyDetectionOff, nil), group) { // A host chooses the labels of its groups.
		p[KeyDetectionOff] = group
	}
	return p
}

// Set changes one key. An empty value selects the default.
func (p Protection) Set(key, value string) {
	p[key] = value
	if value == "" {
		delete(p, key)
	}
}

// Archive returns the schedule of archiving.
func (p Protection) Archive() Archive { return parseArchive(p[KeyArchive]) }

// Checks returns the scheduled recovery checks.
func (p Protection) Checks() []Check { return parseChecks(p[KeyChecks]) }

// RPO returns the RPO target, or 0 for the default.
func (p Protection) RPO() time.Duration { return spanOr(p[KeyRPO], 0) }

// ShutdownGrace returns how long a server may stay off after an announced shutdown.
func (p Protection) ShutdownGrace() time.Duration {
	return spanOr(p[KeyShutdownGrace], defaultShutdownGrace)
}

// DetectionOff reports whether the detection of mass encryption is turned off.
func (p Protection) DetectionOff() bool { return p[KeyDetectionOff] != "" }

// Weakens reports whether a group is protected less well after one of its keys changes from one
// value to another. It is the only judge of that, whichever command, file or label caused the change.
func Weakens(key, from, to string) bool {
	before, after := Protection{key: from}, Protection{key: to}
	switch key {
	case KeyRetention:
		was, _ := timeline.ParsePolicy(from) // Callers pass the result of String.
		is, _ := timeline.ParsePolicy(to)
		return Shortens(was, is)
	case KeyArchive:
		was, is := before.Archive(), after.Archive()
		return is.WeakerThan(was) || was.Every != 0 && !findsAsMany(is.At, was.At)
	case KeyChecks:
		return slices.ContainsFunc(before.Checks(), func(c Check) bool { return !slices.ContainsFunc(after.Checks(), c.coveredBy) })
	case KeyRPO:
		if after.RPO() == 0 { // Only a target of a policy also holds while replication is paused.
			return before.RPO() != 0
		}
		return after.RPO() > cmp.Or(before.RPO(), defaultRPO)
	case KeyShutdownGrace:
		return after.ShutdownGrace() > before.ShutdownGrace()
	case KeyDetectionOff:
		return after.DetectionOff() && !before.DetectionOff()
	}
	return false
}

// DescribeWeakening says what a change does for which Weakens is true, as in "stop archiving group
// db". groups names the groups that it affects.
func DescribeWeakening(groups, key, from, to string) string {
	switch {
	case key == KeyRetention:
		return fmt.Sprintf("shorten the retention of %s to %s", groups, to)
	case key == KeyArchive && parseArchive(to).Every == 0:
		return "stop archiving " + groups
	case key == KeyArchive:
		return fmt.Sprintf("change the archiving of %s from %q to %q", groups, from, to)
	case key == KeyChecks && to == "":
		return "stop the scheduled recovery checks of " + groups
	case key == KeyChecks:
		return fmt.Sprintf("change the recovery checks of %s from %q to %q", groups, from, to)
	case key == KeyRPO && spanOr(to, 0) == 0:
		return fmt.Sprintf("remove the RPO target of %s from %s", from, groups)
	case key == KeyRPO:
		return fmt.Sprintf("relax the RPO target of %s from %s to %s", groups, spanOrDefault(from), spanOrDefault(to))
	case key == KeyShutdownGrace:
		return fmt.Sprintf("delay the alert about a shutdown of %s from %s to %s", groups, spanOrDefault(from), spanOrDefault(to))
	}
	return "turn off the detection of mass encryption in " + groups
}

// findsAsMany reports whether the choice of points at finds one whenever the earlier choice does.
// A group need not have any application-consistent or clean point.
func findsAsMany(at, earlier string) bool { return at == earlier || at == "latest" }

// coveredBy reports whether other checks at least as often and as much as c.
func (c Check) coveredBy(other Check) bool {
	asOften := other.Every <= c.Every && findsAsMany(other.At, c.At)
	asMuch := other.Script == c.Script && (other.Hash || !c.Hash)
	return asOften && asMuch
}

// parseChecks reads a value of KeyChecks, in which Check.String wrote each check.
func parseChecks(value string) (all []Check) {
	for text := range strings.SplitSeq(value, ", ") {
		if words := strings.Fields(text); len(words) >= 5 {
			all = append(all, Check{Script: words[0], At: words[2], Every: spanOr(words[4], 0), Hash: len(words) == 5})
		}
	}
	return all
}

// spanOr reads a value that Parse has checked.
func spanOr(value string, unset time.Duration) time.Duration {
	if value == "" {
		return unset
	}
	span, _ := timeline.ParseSpan(value)
	return cmp.Or(span, unset)
}

func spanOrDefault(value string) string {
	if spanOr(value, 0) == 0 {
		return "the default"
	}
	return value
}

package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

// The keys that are not settings of a group on its host. The secondary site carries out retention
// and checks, and both sites judge a group's health by the RPO target.
const (
	KeyRetention     = "retention"
	KeyRetentionLock = "retention_lock"
	KeyChecks        = "checks"
	KeyRPO           = "rpo"
)

// Policy is one version of a site policy.
type Policy struct {
	Name        string `json:"name"`
	Version     uint64 `json:"version"` // from 1; 0 until it is stored
	Description string `json:"description,omitempty"`
	Priority    int    `json:"priority,omitempty"`
	Match       Match  `json:"match"`
	// Values are what it says, by dotted key. Equal values have equal texts.
	Values map[string]string `json:"values"`
	// Checks are those that Values[KeyChecks] describes.
	Checks []Check `json:"checks,omitempty"`
}

// String returns the name with the version, as gold@3.
func (p *Policy) String() string { return fmt.Sprintf("%s@%d", p.Name, p.Version) }

// Match chooses the groups that have all of these labels, on hosts that have all of those.
type Match struct {
	Hosts  Labels `json:"hosts,omitempty" yaml:"hosts"`
	Groups Labels `json:"groups,omitempty" yaml:"groups"`
}

func (m Match) size() int { return len(m.Hosts) + len(m.Groups) }

// Selects reports whether m chooses a group with these labels, on a host with those.
func (m Match) Selects(host, group Labels) bool { return host.has(m.Hosts) && group.has(m.Groups) }

// Labels are those of a host or of a group. No value is empty.
type Labels map[string]string

// String returns them by name, as env=prod,tier=gold.
func (l Labels) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, name+"="+l[name])
	}
	return strings.Join(pairs, ",")
}

// Edited returns a copy of l without the labels in remove, and with those in set.
func (l Labels) Edited(set Labels, remove []string) Labels {
	out := Labels{}
	maps.Copy(out, l)
	maps.DeleteFunc(out, func(name, _ string) bool { return slices.Contains(remove, name) })
	maps.Copy(out, set)
	return out
}

// has reports whether l includes all of wanted.
func (l Labels) has(wanted Labels) bool {
	for name, value := range wanted {
		if l[name] != value {
			return false
		}
	}
	return true
}

// lacks returns those of wanted that l does not have.
func (l Labels) lacks(wanted Labels) Labels {
	out := maps.Clone(wanted)
	maps.DeleteFunc(out, func(name, value string) bool { return l[name] == value })
	return out
}

// Check is a recovery check that a group's owner repeats.
type Check struct {
	Script string        `json:"script"` // a name in the node's target.checks.scripts
	At     string        `json:"at"`     // latest, latest-app or latest-clean
	Every  time.Duration `json:"every"`
	Hash   bool          `json:"hash"` // read all of the disks
}

// String says all of it, as "e2fsck of latest every 1d".
func (c Check) String() string {
	s := fmt.Sprintf("%s of %s every %s", c.Script, c.At, timeline.FormatSpan(c.Every))
	if !c.Hash {
		s += " without hash"
	}
	return s
}

package policy

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
)

// The methods that a host calls at the secondary site: docs/internals/formats/policy.md.
const (
	MethodFetch  = "policy.fetch"  // Question -> Answer
	MethodReport = "policy.report" // Report -> nothing

	MethodPreview = "policy.preview" // Relabelling -> the results of DescribeWeakening
)

// A Relabelling asks how other labels would weaken the protection of a group.
type Relabelling struct {
	Group  string   `json:"group"`
	Set    Labels   `json:"set,omitempty"`
	Remove []string `json:"remove,omitempty"`
}

// Question asks for the host's policies.
type Question struct {
	Have string `json:"have,omitempty"` // Digest of the Edition that was answered last
}

// Answer is the site's to a Question.
type Answer struct {
	Edition *Edition `json:"edition,omitempty"` // nil: the host has it
	Digest  string   `json:"digest"`            // of the Edition
	Report  string   `json:"report,omitempty"`  // Digest of the host's Report that the site has
}

// Edition is a host's Set as one site gave it out.
type Edition struct {
	Set
	// Used says that the site has had a policy, for this host or not.
	Used bool `json:"used,omitempty"`
}

// Group is what a host says of one of its groups. Keys are those of HostKey.
type Group struct {
	Labels Labels            `json:"labels,omitempty"`
	Own    map[string]string `json:"own,omitempty"`    // values that were set on the host
	Taken  map[string]string `json:"taken,omitempty"`  // values in force that come from a policy
	Failed map[string]string `json:"failed,omitempty"` // why a policy's value is not in force
	Gone   bool              `json:"gone,omitempty"`   // the host has it no longer; the site keeps its labels
}

// Report is what a host says of all its groups.
type Report []Alike

// Alike are groups of which the same is said: most groups of a host are.
type Alike struct {
	Names []string `json:"names"`
	Group
}

// NewReport returns the report of groups, by their names. Equal groups give equal reports.
func NewReport(groups map[string]Group) Report {
	r, at := Report{}, map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		sum := Digest(groups[name])
		if _, ok := at[sum]; !ok {
			at[sum], r = len(r), append(r, Alike{Group: groups[name]})
		}
		r[at[sum]].Names = append(r[at[sum]].Names, name)
	}
	return r
}

// Groups is the inverse of NewReport.
func (r Report) Groups() map[string]Group {
	groups := map[string]Group{}
	for _, a := range r {
		for _, name := range a.Names {
			groups[name] = a.Group
		}
	}
	return groups
}

// Digest tells values apart without sending them.
func Digest[T Edition | Report | Group](v T) string {
	b, _ := json.Marshal(v) // strings and numbers
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

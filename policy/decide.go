package policy

import (
	"cmp"
	"fmt"
	"slices"
)

// Set is what a host's groups are decided by.
type Set struct {
	Host     Labels   `json:"host,omitempty"`
	Policies []Policy `json:"policies,omitempty"`
}

// Narrow leaves out the policies that match no group of the host, whatever its labels.
func (s Set) Narrow() Set {
	s.Policies = slices.DeleteFunc(slices.Clone(s.Policies), func(p Policy) bool { return len(s.Host.lacks(p.Match.Hosts)) > 0 })
	return s
}

// Decision says which policy holds for each key of a group, and why.
type Decision struct {
	By       map[string]*Policy // by key; none for a key that no matching policy says
	Verdicts []Verdict          // of all policies, the strongest first
}

// Verdict says why a policy matches a group, or why not.
type Verdict struct {
	Policy  *Policy
	Matches bool
	Why     string
}

// Decide takes each key from the strongest policy that matches a group with these labels
// and says that key. The strongest has the highest priority, then the most labels in
// its match, then the name that sorts first.
func (s Set) Decide(group Labels) Decision {
	d := Decision{By: map[string]*Policy{}}
	var above *Policy
	for _, p := range slices.SortedFunc(slices.Values(s.Policies), func(a, b Policy) int { order, _ := rank(&a, &b); return order }) {
		v := Verdict{Policy: &p}
		if lacks := s.Host.lacks(p.Match.Hosts); len(lacks) > 0 {
			v.Why = "the host lacks the label " + lacks.String()
		} else if lacks := group.lacks(p.Match.Groups); len(lacks) > 0 {
			v.Why = "the group lacks the label " + lacks.String()
		} else {
			v.Matches, v.Why = true, p.Match.reason()
			if above != nil {
				_, by := rank(above, &p)
				v.Why += fmt.Sprintf("; %s takes precedence by %s", above.Name, by)
			}
			above = &p
			for key := range p.Values {
				d.By[key] = cmp.Or(d.By[key], &p)
			}
		}
		d.Verdicts = append(d.Verdicts, v)
	}
	return d
}

// rank is negative if a is stronger than b, and says what decided that.
func rank(a, b *Policy) (order int, by string) {
	switch {
	case a.Priority != b.Priority:
		return cmp.Compare(b.Priority, a.Priority), "priority"
	case a.Match.size() != b.Match.size():
		return cmp.Compare(b.Match.size(), a.Match.size()), "matching more labels"
	}
	return cmp.Compare(a.Name, b.Name), "name"
}

func (m Match) reason() string {
	switch {
	case m.size() == 0:
		return "the policy applies to all groups"
	case len(m.Groups) == 0:
		return fmt.Sprintf("the host is labelled %s", m.Hosts)
	case len(m.Hosts) == 0:
		return fmt.Sprintf("the group is labelled %s", m.Groups)
	}
	return fmt.Sprintf("the host is labelled %s, and the group is labelled %s", m.Hosts, m.Groups)
}

// Value returns what holds for a key, and whether any policy says it.
func (d Decision) Value(key string) (value string, said bool) {
	if p := d.By[key]; p != nil {
		return p.Values[key], true
	}
	return "", false
}

// Overrides reports whether stronger policies decide all the keys of a policy that has some.
func (d Decision) Overrides(p *Policy) bool {
	for key := range p.Values {
		if d.By[key].Name == p.Name {
			return false
		}
	}
	return len(p.Values) > 0
}

// Strongest returns the policy from which Decide takes a key, or nil. It is much cheaper than Decide.
func (s Set) Strongest(key string, group Labels) (strongest *Policy) {
	for i := range s.Policies {
		p := &s.Policies[i]
		if _, said := p.Values[key]; !said || !p.Match.Selects(s.Host, group) {
			continue
		}
		if strongest == nil {
			strongest = p
		} else if order, _ := rank(p, strongest); order < 0 {
			strongest = p
		}
	}
	return strongest
}

// value returns what the strongest matching policy says about a key, or "" if none sets it.
func (s Set) value(key string, group Labels) string {
	if p := s.Strongest(key, group); p != nil {
		return p.Values[key]
	}
	return ""
}

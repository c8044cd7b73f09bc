package groups

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/policy"
)

// By returns the Policy of a host that has these site policies.
func By(set policy.Set) Policy {
	return func(_ string, labels map[string]string) map[string]Setting {
		out := map[string]Setting{}
		for key, p := range set.Decide(labels).By {
			if policy.HostKey(key) {
				out[key] = Setting{p.Values[key], "policy " + p.String()}
			}
		}
		return out
	}
}

// PolicyFor returns what the site's policies say of a new group with these labels.
func (r *Registry) PolicyFor(labels map[string]string) map[string]Setting {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.policy == nil {
		return nil
	}
	return r.policy("", labels)
}

// Labels returns a group's labels, which the caller must not change. It does not wait for a change.
func (r *Registry) Labels(group string) map[string]string {
	return (*r.site.specs.Load())[group].Labels
}

// Report returns what the secondary site is told of each group.
func (r *Registry) Report() map[string]policy.Group {
	out := map[string]policy.Group{}
	for _, g := range r.InForce() {
		out[g.Name] = g.report()
	}
	return out
}

func (g Group) report() policy.Group {
	const longest = 500 // bytes of a reason
	r := policy.Group{Labels: g.Labels, Own: map[string]string{}, Taken: map[string]string{}, Failed: map[string]string{}}
	for key, s := range g.Settings {
		u, unapplied := g.Unapplied[key]
		switch {
		case !policy.HostKey(key):
		case s.From == g.From, u.From == g.From, g.Deviations[key] != Setting{}:
			r.Own[key] = policy.OneLine(s.Value)
		case unapplied:
			r.Failed[key] = redoubt.Clip(policy.OneLine(u.Why), longest)
		case s.From == FromDefault, s.From == FromBefore:
		case g.Err != nil:
			r.Failed[key] = "the group could not be opened: run redoubt status on its host"
		default:
			r.Taken[key] = s.Value
		}
	}
	return r
}

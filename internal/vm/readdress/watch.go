package readdress

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Watcher finds the files on a copy's disks that have addresses of the secondary site, which a failback
// would take home. It is not safe for concurrent use.
type Watcher struct {
	machine Machine
	rules   Rules

	searched []otherFile // the most recently changed first
	found    []Mention   // in searched
}

// WatchFiles returns nil unless the machine is a copy with rules.
func (m Machine) WatchFiles() *Watcher {
	if rules, _ := m.rules(); !rules.Empty() { // Problem reports an error
		return &Watcher{machine: m, rules: rules}
	}
	return nil
}

// NewAddressFiles returns the network files first, and then the others, the most recently changed first.
// It reads the others again only if one of them has changed. The result is never nil.
func (w *Watcher) NewAddressFiles() []Mention {
	m, found := w.machine, []Mention{}
	add := func(to *[]Mention, name string, addresses []netip.Prefix) {
		if addresses = slices.DeleteFunc(addresses, func(p netip.Prefix) bool { return !w.rules.leadTo(p) }); len(addresses) > 0 {
			*to = append(*to, newMention(name, addresses, func(netip.Prefix) int { return 0 }))
		}
	}
	network, _ := m.readNetworkFiles() // the others are still worth reporting
	for _, f := range network {
		if isSameFile(m.path(copiesDir+f.name), f.path) {
			f.parsed = f.parse(m.text(originalsDir + f.name))
		}
		var addresses []netip.Prefix
		for _, s := range f.settings {
			if s.role != roleOther && !f.unused { // A route to the secondary site is useful at home.
				addresses = append(addresses, single(s.prefix.Addr()))
			}
		}
		add(&found, f.name, addresses)
	}
	files, _ := m.otherFiles(network)
	slices.SortStableFunc(files, func(a, b otherFile) int { return cmp.Compare(b.changed, a.changed) })
	if !slices.Equal(files, w.searched) {
		w.searched, w.found = files, nil
		m.search(files, func(name string, addresses []netip.Prefix, _ bool) { add(&w.found, name, addresses) })
	}
	return append(found, w.found...)
}

// leadTo reports whether an address or a network is one that a rule gives in place of another.
func (r Rules) leadTo(p netip.Prefix) bool {
	for key, rule := range r.byKey {
		if strings.HasPrefix(key, "subnet.") {
			if within(p, rule.to) && rule.from.Addr() != rule.to.Addr() {
				return true
			}
		} else if p == single(rule.to.Addr()) && (key == anyNameServer || rule.from.Addr() != rule.to.Addr()) {
			return true
		}
	}
	return false
}

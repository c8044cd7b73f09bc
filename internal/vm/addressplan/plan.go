// Package addressplan works out which IP addresses the copies of a site's machines get, and where two
// of them would get the same one. The dry runs, the console, the report, "vm map" and the start of a
// copy all use its answers. It does no I/O. docs/guides/addresses.md is the manual.
package addressplan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Machine is a protected VM or server.
type Machine struct {
	Group    redoubt.GroupID
	Facts    readdress.Facts
	Rules    map[string]string // the address rules that apply to it
	OwnRules map[string]string // those of them that are set for its group alone
	Copy     *Assignment       // what its copy has been started with; nil if there is no copy
}

// Kind says what a Change is about.
type Kind string

// The values of Kind. They are also the names of the rules.
const (
	Address    Kind = "address"
	Gateway    Kind = "gateway"
	NameServer Kind = "dns"
)

// Change is an address at home and its replacement in the copy, which may be the same. Where no prefix
// length is known, the prefix is a single address.
type Change struct {
	Kind Kind         `json:"kind"`
	Old  netip.Prefix `json:"old"`
	New  netip.Prefix `json:"new"`
}

// Moves reports whether the copy has another address, rather than only another prefix length.
func (c Change) Moves() bool { return c.Old.Addr() != c.New.Addr() }

// Format returns an address with its prefix length, or without one if it is a single address.
func Format(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

// Assignment is the rules that a copy is started with, and what they do to the addresses that are known.
type Assignment struct {
	Rules   map[string]string `json:"rules,omitempty"`
	Changes []Change          `json:"changes,omitempty"`
}

// Addresses returns the changes of the machine's own addresses. a may be nil.
func (a *Assignment) Addresses() []Change {
	if a == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(a.Changes), func(c Change) bool { return c.Kind != Address })
}

// Plan says what the next start of a machine's copy would do.
type Plan struct {
	Machine
	Next      Assignment
	Warnings  []string // what no rule can change, and what is unknown
	Conflicts []Conflict
	Unmapped  error // why a rule cannot be applied to one of the addresses; the copy's unit would then fail

	rules readdress.Rules // Next.Rules
}

// Make returns a plan for each machine, in the same order.
func Make(machines []Machine) ([]Plan, error) {
	plans := make([]Plan, len(machines))
	for i, m := range machines {
		plans[i].Machine = m
		if err := plans[i].assign(); err != nil {
			return nil, err
		}
	}
	findConflicts(plans)
	warnOfMentions(plans)
	return plans, nil
}

func (p *Plan) warn(format string, v ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, v...))
}

// assign fills in Next and the warnings that concern this machine alone.
func (p *Plan) assign() error {
	lacksUnit := p.Facts.Origin == readdress.FromFiles && !p.Facts.Unit
	if !lacksUnit {
		p.Next.Rules = p.Rules
	}
	rules, err := readdress.Parse(p.Next.Rules)
	if err != nil {
		return err
	}
	p.rules, p.Facts = rules, p.Facts.Bounded()
	facts := p.Facts
	if facts.Origin == "" {
		facts.Addresses = singles(ruleKeys(p.OwnRules, Address))
	}
	for _, old := range facts.Addresses {
		if old.Addr().IsGlobalUnicast() {
			moved, err := rules.Address(old)
			p.add(Change{Address, old, moved}, err)
		}
	}
	for _, old := range facts.Gateways {
		moved, err := rules.Gateway(old)
		p.add(Change{Gateway, single(old), single(moved)}, err)
	}
	for _, old := range facts.NameServers {
		moved, err := rules.NameServer(old)
		p.add(Change{NameServer, single(old), single(moved)}, err)
	}
	switch {
	case len(p.Rules) == 0:
	case lacksUnit:
		p.warn("the machine lacks the unit that applies address rules, so its copy keeps the old addresses; %s", installHint)
	default:
		p.warnOfUnknowns()
		p.warnOfGateways()
		p.warnOfFiles(facts.Fixed)
	}
	return nil
}

// add records a change. With an error, the address stays as it is.
func (p *Plan) add(c Change, err error) {
	p.Next.Changes = append(p.Next.Changes, c)
	if err != nil {
		p.warn("%s", errtext.WithHint(err))
		if p.Facts.Unit {
			p.Unmapped = err
		}
	}
}

const installHint = "in a server, run redoubt server protect again; in a VM, run redoubt vm prepare-guest"

func (p *Plan) warnOfUnknowns() {
	if p.Facts.Origin == "" {
		p.warn("the machine's addresses are unknown, so only those in its group's address rules are checked for duplicates; if it is a VM, run qemu-guest-agent in it")
	}
	if p.Facts.Origin != readdress.FromFiles {
		p.warn("the machine is not known to have the unit that applies address rules, and no rule changes an address that comes from DHCP; %s", installHint)
	}
	for _, old := range ruleKeys(p.OwnRules, Address) {
		if !slices.ContainsFunc(p.Next.Changes, func(c Change) bool { return c.Old.Addr() == old }) {
			p.warn("there is a rule for %s, but the machine does not have that address", old)
		}
	}
}

// warnOfGateways names the gateways that are on one of the machine's networks at home, but not in the copy.
func (p *Plan) warnOfGateways() {
	own := p.Next.Addresses()
	for _, g := range p.Next.Changes {
		atHome := slices.ContainsFunc(own, func(c Change) bool { return c.Old.Contains(g.Old.Addr()) })
		inCopy := slices.ContainsFunc(own, func(c Change) bool { return c.New.Contains(g.New.Addr()) })
		if g.Kind == Gateway && atHome && !inCopy && !g.New.Addr().IsLinkLocalUnicast() {
			p.warn("the gateway %s is on none of the copy's networks; run redoubt vm map gateway.%s=NEW", g.New.Addr(), g.Old.Addr())
		}
	}
}

// warnOfFiles names what no rule can change. A file that only mentions an address does not matter if the address stays.
func (p *Plan) warnOfFiles(fixed []readdress.Fixed) {
	for _, f := range fixed {
		stays := slices.ContainsFunc(p.Next.Addresses(), func(c Change) bool { return c.Old.Addr() == f.Address && !c.Moves() })
		if f.Kind != readdress.OtherFile || !stays {
			p.warn("%s", f)
		}
	}
}

// warnOfMentions names the files that contain an address or a network that moves, whether by the machine's
// rules or by those of the machine that has the address.
func warnOfMentions(plans []Plan) {
	moved := map[netip.Prefix]bool{}
	for _, p := range plans {
		for _, c := range p.Next.Addresses() {
			if c.Moves() {
				moved[single(c.Old.Addr())] = true
			}
		}
	}
	for i := range plans {
		p := &plans[i]
		moves := func(a netip.Prefix) bool {
			if own := slices.IndexFunc(p.Next.Changes, func(c Change) bool { return single(c.Old.Addr()) == a }); own >= 0 {
				return p.Next.Changes[own].Moves()
			}
			return moved[a] || p.rules.Moves(a)
		}
		for _, m := range p.Facts.Mentions {
			if m = m.Keep(moves); len(m.Addresses) > 0 || m.Partial && !p.rules.Empty() {
				p.warn("%s", m)
			}
		}
	}
}

// ruleKeys returns the old addresses in the rules of one kind.
func ruleKeys(rules map[string]string, kind Kind) (old []netip.Addr) {
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		text, isKind := strings.CutPrefix(key, string(kind)+".")
		if a, err := netip.ParseAddr(text); isKind && err == nil {
			old = append(old, a)
		}
	}
	return old
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

func singles(addresses []netip.Addr) (out []netip.Prefix) {
	for _, a := range addresses {
		out = append(out, single(a))
	}
	return out
}

package addressplan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// A Conflict is an address that a copy cannot have.
//
// Two addresses conflict if they differ at home and would be the same at this site. So machines that
// share an address at home, such as a floating address or that of Docker's bridge, never conflict
// over it, and neither does a router with the machines that use it as their gateway.
type Conflict struct {
	Problem, Hint string
	Change        Change
	// Blocks says that the copy must not start. Otherwise it may take the address, because the other
	// machine has no better claim to it, and the other machine's copy is then blocked.
	Blocks bool

	id conflictID
}

// conflictID identifies a conflict before and after a change of the rules.
type conflictID struct {
	group              redoubt.GroupID
	old, new, otherOld netip.Addr
}

// claim is an address that something has, or will have, at this site.
type claim struct {
	Change
	group redoubt.GroupID // empty for a rule that applies to all groups
	inUse bool            // a copy has been started with it
}

func (c claim) String() string {
	switch {
	case c.Kind == Gateway:
		return "the address of a gateway"
	case c.group == "":
		return "the new address of " + c.Old.Addr().String()
	case c.inUse:
		return fmt.Sprintf("in use by the copy of %s", c.group)
	case c.Moves():
		return fmt.Sprintf("also the new address of %s (%s at home)", c.group, c.Old.Addr())
	}
	return fmt.Sprintf("the address of %s, which no rule changes", c.group)
}

// claims returns those of all plans by their new address, the ones in use first.
func claims(plans []Plan) map[netip.Addr][]claim {
	all := map[netip.Addr][]claim{}
	add := func(c claim) { all[c.New.Addr()] = append(all[c.New.Addr()], c) }
	for _, p := range plans {
		for _, c := range p.Copy.Addresses() {
			add(claim{c, p.Group, true})
		}
	}
	for _, p := range plans {
		for _, c := range p.Next.Changes {
			if c.Kind != NameServer {
				add(claim{c, p.Group, false})
			}
		}
		for _, old := range ruleKeys(p.Rules, Gateway) { // A VM's gateways are known only from these.
			if gateway, err := netip.ParseAddr(p.Rules["gateway."+old.String()]); err == nil {
				add(claim{Change{Gateway, single(old), single(gateway)}, p.Group, false})
			}
		}
	}
	return all
}

func findConflicts(plans []Plan) {
	all := claims(plans)
	for i := range plans {
		p := &plans[i]
		for _, c := range p.Next.Addresses() {
			p.checkReserved(c)
			p.checkClaims(c, all[c.New.Addr()])
		}
	}
}

// checkClaims compares one of the machine's addresses with everything that has the same new address.
func (p *Plan) checkClaims(c Change, claims []claim) {
	var sharers []string
	for _, other := range claims {
		own := other.group == p.Group
		switch {
		case other.Old.Addr() == c.Old.Addr():
			if name := string(other.group); !own && name != "" && other.Kind == Address && !slices.Contains(sharers, name) {
				sharers = append(sharers, name)
			}
		case other.Kind == Gateway && !c.Moves(): // A rule may make an existing machine the gateway.
		case own && other.inUse: // The next start ends that copy.
		default:
			blocks := own || other.inUse || other.Kind == Gateway || !other.Moves()
			p.conflict(c, other.Old.Addr(), other.String(), blocks)
		}
	}
	if c.Moves() && len(sharers) > 0 {
		p.warn("%s is shared with %s at home, so the copies share %s", c.Old.Addr(), redoubt.Clip(strings.Join(sharers, ", "), 200), c.New.Addr())
	}
}

// checkReserved refuses the network and broadcast addresses of the copy's own network and of the rules' subnets.
func (p *Plan) checkReserved(c Change) {
	networks := []netip.Prefix{c.New.Masked()}
	for _, s := range subnets(p.Next.Rules) {
		networks = append(networks, s.to)
	}
	a := c.New.Addr()
	for _, n := range networks {
		switch pointToPoint := n.Bits() >= a.BitLen()-1; {
		case c.Old == c.New, pointToPoint, !n.Contains(a):
		case a == n.Addr():
			p.conflict(c, netip.Addr{}, "the network address of "+n.String(), true)
		case a.Is4() && !n.Contains(a.Next()):
			p.conflict(c, netip.Addr{}, "the broadcast address of "+n.String(), true)
		}
	}
}

func (p *Plan) conflict(c Change, otherOld netip.Addr, what string, blocks bool) {
	id := conflictID{p.Group, c.Old.Addr(), c.New.Addr(), otherOld}
	if i := slices.IndexFunc(p.Conflicts, func(known Conflict) bool { return known.id == id }); i >= 0 {
		p.Conflicts[i].Blocks = p.Conflicts[i].Blocks || blocks
		return
	}
	subject, option := id.old.String(), ""
	if p.Group != "" {
		subject, option = fmt.Sprintf("%s of %s", id.old, p.Group), fmt.Sprintf(" --group %s", p.Group)
	}
	problem := fmt.Sprintf("the address %s would become %s, which is %s", subject, id.new, what)
	if !c.Moves() {
		problem = fmt.Sprintf("the address %s is %s", subject, what)
	}
	p.Conflicts = append(p.Conflicts, Conflict{problem, fmt.Sprintf("choose another address with redoubt vm map%s address.%s=NEW", option, id.old), c, blocks, id})
}

// subnet is a subnet rule.
type subnet struct{ from, to netip.Prefix }

func (s subnet) String() string { return fmt.Sprintf("subnet.%s=%s", s.from, s.to) }

func subnets(rules map[string]string) (out []subnet) {
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		text, isSubnet := strings.CutPrefix(key, "subnet.")
		from, _ := netip.ParsePrefix(text) // readdress.Parse reports invalid rules
		to, _ := netip.ParsePrefix(rules[key])
		if isSubnet && from.IsValid() && to.IsValid() {
			out = append(out, subnet{from, to})
		}
	}
	return out
}

// includes reports whether s moves the start of another rule's network to the same place as that rule.
func (s subnet) includes(other subnet) bool {
	rules, _ := readdress.Parse(map[string]string{"subnet." + s.from.String(): s.to.String()}) // Make has parsed it
	moved, err := rules.Host(other.from.Addr())
	return err == nil && s.from.Contains(other.from.Addr()) && moved == other.to.Addr()
}

// Site is the rules for all groups, and the machines.
type Site struct {
	Rules    map[string]string
	Machines []Machine
}

// overlaps returns the pairs of subnet rules that lead from different networks to the same addresses.
func (s Site) overlaps() (pairs [][2]subnet) {
	all := subnets(s.Rules)
	for _, m := range s.Machines {
		all = append(all, subnets(m.OwnRules)...)
	}
	for i, a := range all {
		for _, b := range all[:i] {
			if a.to.Overlaps(b.to) && !a.includes(b) && !b.includes(a) {
				pairs = append(pairs, [2]subnet{b, a})
			}
		}
	}
	return pairs
}

// conflicts returns those of the machines, and those of the address rules that apply to all groups,
// whose addresses may belong to machines that have not reported them.
func (s Site) conflicts() (all []Conflict, _ error) {
	plans, err := Make(append(slices.Clip(s.Machines), Machine{Rules: s.Rules, OwnRules: s.Rules}))
	for _, p := range plans {
		all = append(all, p.Conflicts...)
	}
	return all, err
}

// CheckChange refuses new rules that cause a conflict. It ignores the conflicts that exist already,
// so that they can be fixed one at a time.
func CheckChange(before, after Site) error {
	refuse := func(problem, hint string) error {
		return &redoubt.Error{Op: "change the address rules", Err: redoubt.NewRemoteError(problem, redoubt.ErrInvalid), Hint: "nothing was changed; " + hint}
	}
	conflicts, err := after.conflicts()
	if err != nil {
		return err
	}
	overlapped := before.overlaps()
	for _, pair := range after.overlaps() {
		if !slices.Contains(overlapped, pair) {
			return refuse(fmt.Sprintf("the new subnets of %s and %s overlap, so two machines could get the same address", pair[0], pair[1]),
				"give each subnet its own range, or move the machines of one with address rules")
		}
	}
	known, _ := before.conflicts() // Rules that cannot be read may be replaced.
	conflicts = slices.DeleteFunc(conflicts, func(c Conflict) bool {
		return slices.ContainsFunc(known, func(k Conflict) bool { return k.id == c.id })
	})
	if len(conflicts) == 0 {
		return nil
	}
	c := conflicts[max(0, slices.IndexFunc(conflicts, func(c Conflict) bool { return c.Change.Moves() }))]
	if c.Change.Moves() && c.id.group != "" {
		return refuse(c.Problem, fmt.Sprintf("choose another address, or make an exception by adding address.%s=NEW to the command", c.id.old))
	}
	return refuse(c.Problem, "choose another address")
}

// Package readdress gives the copy of a machine the addresses of another site's network.
//
// The rules are keys of a VM's mapping. The runner passes them to the copy as SMBIOS OEM strings. Before
// the copy's network starts, a unit in the guest copies the network files to /run, substitutes the
// addresses, and mounts each copy read-only over its original. The disk does not change, so a failback
// has nothing to undo.
package readdress

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Keys lists the forms of the rules' keys, for help texts.
const Keys = "subnet.OLD/LENGTH, address.OLD, gateway.OLD, dns.OLD"

// ErrNoRoom means that a subnet rule applies to an address whose host part does not fit into the new subnet.
var ErrNoRoom = errors.New("the host part does not fit into the new subnet")

const anyNameServer = "dns.*"

var hints = map[string]string{
	"subnet":  "give two networks of one IP version without host bits, as in subnet.10.0.0.0/24=10.1.0.0/24",
	"address": "give two unicast addresses of one IP version, as in address.10.0.0.7=10.1.0.9 or address.10.0.0.7=10.1.0.9/22",
	"gateway": "give two unicast addresses of one IP version, as in gateway.10.0.0.1=10.1.0.254",
	"dns":     "give two unicast addresses of one IP version, as in dns.10.0.0.53=10.1.0.53, or replace every name server with 'dns.*=10.1.0.53'",
}

// Rules map the addresses that a machine has at home to those of its copy. The zero value changes nothing.
type Rules struct {
	byKey   map[string]rule // by canonical key
	subnets []rule          // the most specific one first
}

// rule is one key and its value. A single address is a prefix of full length.
type rule struct {
	key, value string // in canonical form
	from, to   netip.Prefix
	setsLength bool
}

// IsKey reports whether a key of a mapping belongs to this package, whether or not it is valid.
func IsKey(key string) bool {
	kind, _, _ := strings.Cut(key, ".")
	return hints[kind] != ""
}

// Valid reports whether a key and its value are a rule. If they are not, hint says what to write.
func Valid(key, value string) (ok bool, hint string) {
	kind, _, _ := strings.Cut(key, ".")
	_, ok = parseRule(key, value)
	return ok, hints[kind]
}

// CanonicalKey returns the one spelling under which a rule is stored. It returns other keys unchanged.
func CanonicalKey(key string) string {
	kind, old, _ := strings.Cut(key, ".")
	if a, err := netip.ParseAddr(old); err == nil && IsKey(key) {
		return kind + "." + a.String()
	} else if p, err := netip.ParsePrefix(old); err == nil && IsKey(key) {
		return kind + "." + p.String()
	}
	return key
}

func parseRule(key, value string) (r rule, ok bool) {
	kind, old, _ := strings.Cut(key, ".")
	if key == anyNameServer {
		old = value
	}
	from, oldHasLength := parseHost(old)
	to, newHasLength := parseHost(value)
	r = rule{key: CanonicalKey(key), value: to.Addr().String(), from: from, to: to, setsLength: newHasLength}
	if newHasLength {
		r.value = to.String()
	}
	if !from.IsValid() || !to.IsValid() || from.Addr().Is4() != to.Addr().Is4() {
		return r, false
	}
	both := func(is func(netip.Addr) bool) bool { return is(from.Addr()) && is(to.Addr()) }
	switch kind {
	case "subnet":
		areNetworks := from == from.Masked() && to == to.Masked()
		return r, oldHasLength && newHasLength && areNetworks && both(netip.Addr.IsGlobalUnicast)
	case "address":
		return r, !oldHasLength && both(netip.Addr.IsGlobalUnicast) && to.Bits() > 0 && isHost(to)
	case "gateway", "dns":
		return r, !oldHasLength && !newHasLength && both(func(a netip.Addr) bool { return a.IsGlobalUnicast() || a.IsLinkLocalUnicast() })
	}
	return r, false
}

// parseHost parses ADDRESS or ADDRESS/LENGTH. The prefix is invalid for anything else.
func parseHost(s string) (p netip.Prefix, hasLength bool) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" && !a.Is4In6() {
		return single(a), false
	} else if p, err := netip.ParsePrefix(s); err == nil && !p.Addr().Is4In6() {
		return p, true
	}
	return netip.Prefix{}, false
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// Parse returns the rules in a mapping, and ignores its other keys.
func Parse(mapping map[string]string) (Rules, error) {
	rules := Rules{byKey: map[string]rule{}}
	for _, key := range slices.Sorted(maps.Keys(mapping)) {
		if !IsKey(key) {
			continue
		}
		r, ok := parseRule(key, mapping[key])
		_, hint := Valid(key, mapping[key])
		if other, found := rules.byKey[r.key]; ok && found && other != r {
			ok, hint = false, "remove one of the two spellings of "+r.key
		}
		if !ok {
			return Rules{}, &redoubt.Error{Op: "read the address rule", Object: strconv.Quote(key + "=" + mapping[key]), Err: redoubt.ErrInvalid, Hint: hint}
		}
		rules.byKey[r.key] = r
		if strings.HasPrefix(key, "subnet.") {
			rules.subnets = append(rules.subnets, r)
		}
	}
	slices.SortStableFunc(rules.subnets, func(a, b rule) int { return b.from.Bits() - a.from.Bits() })
	return rules, nil
}

// Empty reports whether there is no rule.
func (r Rules) Empty() bool { return len(r.byKey) == 0 }

// Address returns what the copy has in place of one of the machine's own addresses. It returns old if
// no rule applies, and also with an error, which wraps ErrNoRoom.
//
// An address rule without a length takes it from the subnet rule that leads to the new address.
func (r Rules) Address(old netip.Prefix) (netip.Prefix, error) {
	subnet, inSubnet := r.subnetOf(old.Addr())
	if rule, ok := r.byKey["address."+old.Addr().String()]; ok {
		bits := old.Bits()
		if i := slices.IndexFunc(r.subnets, rule.leadsInto); rule.setsLength {
			bits = rule.to.Bits()
		} else if inSubnet && rule.leadsInto(subnet) {
			bits = subnet.length(bits)
		} else if i >= 0 && !old.IsSingleIP() {
			bits = r.subnets[i].to.Bits()
		}
		return netip.PrefixFrom(rule.to.Addr(), bits), nil
	}
	if !inSubnet {
		return old, nil
	}
	a, fits := subnet.move(old.Addr())
	moved := netip.PrefixFrom(a, subnet.length(old.Bits()))
	if !fits || isHost(old) && !isHost(moved) {
		return old, subnet.noRoom(old.Addr())
	}
	return moved, nil
}

// Gateway returns the copy's gateway. Without a gateway rule, it moves like any other host.
func (r Rules) Gateway(old netip.Addr) (netip.Addr, error) {
	if rule, ok := r.byKey["gateway."+old.String()]; ok {
		return rule.to.Addr(), nil
	}
	return r.Host(old)
}

// NameServer returns the copy's name server. Without a dns rule, it moves like any other host.
// The rule dns.* applies to all servers of its IP version, except for a resolver on the machine itself.
func (r Rules) NameServer(old netip.Addr) (netip.Addr, error) {
	if rule, ok := r.byKey["dns."+old.String()]; ok {
		return rule.to.Addr(), nil
	}
	if rule, ok := r.byKey[anyNameServer]; ok && rule.to.Addr().Is4() == old.Is4() && !old.IsLoopback() && !old.IsUnspecified() {
		return rule.to.Addr(), nil
	}
	return r.Host(old)
}

// Host is Address for an address whose prefix length is unknown.
func (r Rules) Host(old netip.Addr) (netip.Addr, error) {
	p := single(old)
	if subnet, ok := r.subnetOf(old); ok {
		p = netip.PrefixFrom(old, subnet.from.Bits())
	}
	p, err := r.Address(p)
	return p.Addr(), err
}

// subnetOf returns the most specific subnet rule for an address.
func (r Rules) subnetOf(a netip.Addr) (rule, bool) {
	for _, subnet := range r.subnets {
		if subnet.from.Contains(a) {
			return subnet, true
		}
	}
	return rule{}, false
}

func (r rule) noRoom(a netip.Addr) error {
	return &redoubt.Error{Op: "map the address", Object: a.String(), Err: fmt.Errorf("%w %s", ErrNoRoom, r.to),
		Hint: "add a rule for it: redoubt vm map address." + a.String() + "=NEW"}
}

func (r rule) leadsInto(subnet rule) bool { return subnet.to.Contains(r.to.Addr()) }

// length returns the new prefix length. A network that is only a part of the old subnet keeps its size.
func (r rule) length(old int) int {
	if old > r.from.Bits() {
		return max(old, r.to.Bits())
	}
	return r.to.Bits()
}

// move returns the address with the same host part in the new subnet.
func (r rule) move(old netip.Addr) (moved netip.Addr, fits bool) {
	a, from, to := old.AsSlice(), r.from.Addr().AsSlice(), r.to.Addr().AsSlice()
	host := make([]byte, len(a))
	for i := range a {
		host[i] = a[i] ^ from[i]
		a[i] = host[i] | to[i]
	}
	hostPart, _ := netip.AddrFromSlice(host)
	moved, _ = netip.AddrFromSlice(a)
	return moved, netip.PrefixFrom(hostPart, r.to.Bits()).Masked().Addr().IsUnspecified()
}

// isHost reports whether p is neither the address of its network nor its broadcast address.
func isHost(p netip.Prefix) bool {
	if p.Bits() >= p.Addr().BitLen()-1 {
		return true
	}
	return p != p.Masked() && (p.Addr().Is6() || p.Contains(p.Addr().Next()))
}

package readdress

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// role is what an address in a network file stands for.
type role int

const (
	roleOther role = iota // such as a route's destination, or the end of a tunnel
	roleOwn
	roleGateway
	roleNameServer
)

// span is a piece of a file.
type span struct {
	at   int
	text string
}

func (s span) end() int { return s.at + len(s.text) }

// slice returns the part from offset i to offset j of the text.
func (s span) slice(i, j int) span { return span{s.at + i, s.text[i:j]} }

// setting is an address in a network file, with the other values that depend on it.
type setting struct {
	span   // the address alone
	role   role
	prefix netip.Prefix

	lengths              []span // each is a number or a netmask
	broadcasts, networks []span
	// addLength is set if the file leaves the length to a default, which may differ for the new address.
	// It returns the text to insert.
	addLength func(bits string) span
}

// parsed is what a parser has found in a network file.
type parsed struct {
	settings []setting
	dynamic  bool     // it asks for DHCP or SLAAC
	unused   bool     // the boot does not activate it
	includes []string // patterns of further files
}

// word matches as much as could belong to a name or a path, so that only whole addresses are found.
var word = regexp.MustCompile(`[\w.:/-]+`)

// addressesIn returns the addresses in a piece of a file.
func addressesIn(s span, r role) (found []setting) {
	for _, m := range word.FindAllStringIndex(s.text, -1) {
		if a, ok := parseWord(s.slice(m[0], m[1])); ok {
			a.role = r
			found = append(found, a)
		}
	}
	return found
}

// parseWord accepts ADDRESS, ADDRESS/LENGTH and IPV4:PORT, and each of them as a key in YAML.
func parseWord(w span) (s setting, ok bool) {
	text, length, hasLength := strings.Cut(w.text, "/")
	a, err := netip.ParseAddr(text)
	if host, _, found := strings.Cut(text, ":"); err != nil && found && !hasLength {
		text = host
		a, err = netip.ParseAddr(text)
	}
	if err != nil {
		return s, false
	}
	s = setting{span: w.slice(0, len(text)), prefix: single(a)}
	return s, !hasLength || s.takeLength(span{s.end() + 1, strings.TrimSuffix(length, ":")})
}

// takeLength makes a number or a netmask the address's prefix length, and reports whether it is one.
func (s *setting) takeLength(length span) bool {
	bits, err := strconv.Atoi(length.text)
	if mask, maskErr := netip.ParseAddr(length.text); maskErr == nil && mask.BitLen() == s.prefix.Addr().BitLen() {
		if ones, size := net.IPMask(mask.AsSlice()).Size(); size > 0 {
			bits, err = ones, nil
		}
	}
	p := netip.PrefixFrom(s.prefix.Addr(), bits)
	if err != nil || !p.IsValid() {
		return false
	}
	s.prefix, s.lengths, s.addLength = p, append(s.lengths, length), nil
	return true
}

// defaultLength gives an address without a length the one that its network manager would assume.
func (s *setting) defaultLength(bits int) {
	if end := s.end(); s.lengths == nil {
		s.prefix = netip.PrefixFrom(s.prefix.Addr(), bits)
		s.addLength = func(bits string) span { return span{end, "/" + bits} }
	}
}

// classfulLength is the default of most network managers.
func classfulLength(a netip.Addr) int {
	switch first := a.AsSlice()[0]; {
	case a.Is6():
		return 128
	case first < 128:
		return 8
	case first < 192:
		return 16
	}
	return 24
}

// mapSetting returns the new value of a setting.
func (r Rules) mapSetting(s setting) (netip.Prefix, error) {
	old, mapHost := s.prefix, r.Gateway // a route to the gateway must follow it
	switch {
	case s.role == roleOwn, old != old.Masked():
		return r.Address(old)
	case !old.IsSingleIP():
		return r.network(old)
	case s.role == roleNameServer:
		mapHost = r.NameServer
	}
	a, err := mapHost(old.Addr())
	return single(a), err
}

// network maps a network that lies within the old subnet of a rule.
func (r Rules) network(old netip.Prefix) (netip.Prefix, error) {
	for _, subnet := range r.subnets {
		if subnet.from.Contains(old.Addr()) && subnet.from.Bits() <= old.Bits() {
			a, fits := subnet.move(old.Addr())
			if !fits {
				return old, subnet.noRoom(old.Addr())
			}
			return netip.PrefixFrom(a, subnet.length(old.Bits())), nil
		}
	}
	return old, nil
}

// rewrite returns the text with the new addresses. An address that cannot be mapped stays. That is an
// error only for those that are in the Facts, for which the site can warn beforehand.
func (r Rules) rewrite(text string, settings []setting) (_ string, err error) {
	type edit struct {
		span
		to string
	}
	var edits []edit
	for _, s := range settings {
		p, mapErr := r.mapSetting(s)
		if s.role != roleOther {
			err = errors.Join(err, mapErr)
		}
		if p == s.prefix {
			continue
		}
		bits, mask := strconv.Itoa(p.Bits()), net.CIDRMask(p.Bits(), p.Addr().BitLen())
		edits = append(edits, edit{s.span, p.Addr().String()})
		if s.addLength != nil {
			added := s.addLength(bits)
			edits = append(edits, edit{span{at: added.at}, added.text})
		}
		for _, length := range s.lengths {
			if strings.ContainsAny(length.text, ".:") {
				edits = append(edits, edit{length, net.IP(mask).String()})
			} else {
				edits = append(edits, edit{length, bits})
			}
		}
		last := p.Addr().AsSlice()
		for i := range last {
			last[i] |= ^mask[i]
		}
		for _, broadcast := range s.broadcasts {
			edits = append(edits, edit{broadcast, net.IP(last).String()})
		}
		for _, network := range s.networks {
			edits = append(edits, edit{network, p.Masked().Addr().String()})
		}
	}
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(a.at, b.at) })
	var out strings.Builder
	done := 0
	for _, e := range edits {
		if e.at >= done { // several addresses can share one netmask
			out.WriteString(text[done:e.at] + e.to)
			done = e.end()
		}
	}
	return out.String() + text[done:], err
}

package readdress

import (
	"regexp"
	"slices"
	"strings"
)

// entry is a line of a network file that is not a comment.
type entry struct {
	key   string // in lower case
	value span
}

// The syntax of a line, which continues after a backslash. The groups are the key and the value.
var (
	spacedLine   = regexp.MustCompile(`(?m)^[ \t]*([^\s#;]+)[ \t]*((?:\\\r?\n|.)*)`)
	assignedLine = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?([^\s#;=]+)[ \t]*=?[ \t]*((?:\\\r?\n|.)*)`)
)

func entries(text string, syntax *regexp.Regexp) (all []entry) {
	for _, m := range syntax.FindAllStringSubmatchIndex(text, -1) {
		all = append(all, entry{strings.ToLower(text[m[2]:m[3]]), span{m[4], text[m[4]:m[5]]}})
	}
	return all
}

// firstWord returns the value without quotes, and without what follows it.
func (e entry) firstWord() span {
	if m := word.FindStringIndex(e.value.text); m != nil {
		return e.value.slice(m[0], m[1])
	}
	return span{}
}

// is reports whether the value is one of the words, in any case.
func (e entry) is(words string) bool {
	return slices.Contains(strings.Fields(words), strings.ToLower(e.firstWord().text))
}

func (p *parsed) add(value span, r role) { p.settings = append(p.settings, addressesIn(value, r)...) }

// block collects an address and the values that other lines give for it.
type block struct {
	addresses                     []setting
	lengths, broadcasts, networks []span
}

// take reports whether the key names a part of a block.
func (b *block) take(e entry, key string) bool {
	switch value := e.firstWord(); key {
	case "netmask", "prefix":
		b.lengths = append(b.lengths, value)
	case "broadcast":
		if _, ok := parseWord(value); ok && value.text != "0.0.0.0" && value.text != "255.255.255.255" {
			b.broadcasts = append(b.broadcasts, value)
		}
	case "network":
		if _, ok := parseWord(value); ok {
			b.networks = append(b.networks, value)
		}
	default:
		return false
	}
	return true
}

// finish returns the block's addresses, and empties it.
func (b *block) finish() []setting {
	all := b.addresses
	for i := range all {
		s := &all[i]
		if s.lengths == nil {
			for _, length := range b.lengths {
				s.takeLength(length)
			}
		}
		if s.defaultLength(classfulLength(s.prefix.Addr())); s.prefix.Addr().Is4() {
			s.broadcasts, s.networks = b.broadcasts, b.networks
		}
	}
	*b = block{}
	return all
}

var (
	addsAddress = regexp.MustCompile(`\b(ip\s+(-\w+\s+)*a\w*\s+(add|replace)\s+((dev|label|scope)\s+\S+\s+)*(local\s+)?|ifconfig\s+\S+\s+((inet6?|add|up)\s+)*)$`)
	namesRouter = regexp.MustCompile(`\b(via|gw)\s+$`)
	namesMask   = regexp.MustCompile(`^\s+netmask\s+([\d.]+)`)
	namesLast   = regexp.MustCompile(`^[^;&|]*?\s(?:brd|broadcast)\s+(\d[\d.]+)`)
)

// addCommand adds the addresses in the arguments of a command such as ip or route.
func (p *parsed) addCommand(command span) {
	var taken []span // these belong to an earlier address
	for _, s := range addressesIn(command, roleOther) {
		if slices.Contains(taken, s.span) {
			continue
		}
		before, after := command.text[:s.at-command.at], command.slice(s.end()-command.at, len(command.text))
		if m := namesMask.FindStringSubmatchIndex(after.text); m != nil {
			s.takeLength(after.slice(m[2], m[3]))
		}
		if namesRouter.MatchString(before) {
			s.role = roleGateway
		} else if addsAddress.MatchString(before) {
			s.role = roleOwn
			if m := namesLast.FindStringSubmatchIndex(after.text); m != nil {
				s.broadcasts = []span{after.slice(m[2], m[3])}
			}
			if strings.Contains(before, "ifconfig") {
				s.defaultLength(classfulLength(s.prefix.Addr()))
			}
		}
		taken = slices.Concat(s.lengths, s.broadcasts)
		p.settings = append(p.settings, s)
	}
}

// parseInterfaces reads ifupdown's /etc/network/interfaces.
func parseInterfaces(text string) (p parsed) {
	var stanza block
	for _, e := range entries(text, spacedLine) {
		fields := strings.Fields(e.value.text)
		switch key := strings.ReplaceAll(e.key, "_", "-"); key {
		case "iface":
			p.settings = append(p.settings, stanza.finish()...)
			p.dynamic = p.dynamic || len(fields) > 2 && (fields[2] == "dhcp" || fields[2] == "auto")
		case "source":
			p.includes = append(p.includes, fields...)
		case "source-directory":
			for _, dir := range fields {
				p.includes = append(p.includes, strings.TrimSuffix(dir, "/")+"/")
			}
		case "address":
			stanza.addresses = append(stanza.addresses, addressesIn(e.firstWord(), roleOwn)...)
		case "gateway":
			p.add(e.value, roleGateway)
		case "dns-nameservers", "dns-nameserver":
			p.add(e.value, roleNameServer)
		default:
			if !stanza.take(e, key) {
				p.addCommand(e.value)
			}
		}
	}
	p.settings = append(p.settings, stanza.finish()...)
	return p
}

// parseNetworkd reads the files of systemd-networkd and systemd-resolved.
func parseNetworkd(text string) (p parsed) {
	var section block
	var name string // of the section
	for _, e := range entries(text, assignedLine) {
		switch e.key {
		case "address":
			if name == "[network]" || name == "[address]" {
				section.addresses = append(section.addresses, addressesIn(e.value, roleOwn)...)
			} else { // such as a neighbour's, or a DHCP client's
				p.add(e.value, roleOther)
			}
		case "gateway":
			p.add(e.value, roleGateway)
		case "dns", "fallbackdns":
			p.add(e.value, roleNameServer)
		case "dhcp", "ipv6acceptra":
			p.dynamic = p.dynamic || e.is("yes true on 1 ipv4 ipv6 both")
		default:
			if e.key[0] == '[' {
				name = e.key
				p.settings = append(p.settings, section.finish()...)
			} else if e.key != "broadcast" || !section.take(e, e.key) {
				p.add(e.value, roleOther)
			}
		}
	}
	p.settings = append(p.settings, section.finish()...)
	return p
}

// separateLength follows an address in the keyfiles of old versions: ADDRESS;LENGTH;GATEWAY.
var separateLength = regexp.MustCompile(`^[;,](\d+)(?:[;,]|\s*$)`)

// parseKeyfile reads a profile of NetworkManager.
func parseKeyfile(text string) (p parsed) {
	for _, e := range entries(text, assignedLine) {
		switch key := strings.TrimRight(e.key, "0123456789"); key {
		case "address", "addresses", "route", "routes":
			found := addressesIn(e.value, roleGateway)
			if len(found) == 0 {
				continue
			}
			first := &found[0]
			after := e.value.slice(first.end()-e.value.at, len(e.value.text))
			if m := separateLength.FindStringSubmatchIndex(after.text); m != nil {
				first.takeLength(after.slice(m[2], m[3]))
			}
			if first.role = roleOther; key[0] == 'a' {
				first.role = roleOwn
				first.defaultLength(map[int]int{32: 24, 128: 64}[first.prefix.Addr().BitLen()])
			}
			p.settings = append(p.settings, found...)
		case "gateway":
			p.add(e.value, roleGateway)
		case "dns":
			p.add(e.value, roleNameServer)
		case "method":
			p.dynamic = p.dynamic || e.is("auto dhcp")
		case "autoconnect":
			p.unused = e.is("false no 0")
		case "id": // other profiles and scripts refer to it
		default:
			p.add(e.value, roleOther)
		}
	}
	return p
}

// parseIfcfg reads the ifcfg, route and rule files of Red Hat's family. A number at the end of a key
// says which address it belongs to.
func parseIfcfg(text string) (p parsed) {
	blocks := map[string]*block{}
	var numbers []string
	for _, e := range entries(text, assignedLine) {
		key := strings.TrimRight(e.key, "0123456789")
		number := e.key[len(key):]
		if blocks[number] == nil {
			blocks[number], numbers = &block{}, append(numbers, number)
		}
		switch b := blocks[number]; key {
		case "ipaddr":
			b.addresses = addressesIn(e.firstWord(), roleOwn)
		case "address": // of a route
			b.addresses = addressesIn(e.firstWord(), roleOther)
		case "ipv6addr", "ipv6addr_secondaries":
			for _, s := range addressesIn(e.value, roleOwn) {
				s.defaultLength(64)
				p.settings = append(p.settings, s)
			}
		case "gateway", "ipv6_defaultgw":
			p.add(e.value, roleGateway)
		case "dns":
			p.add(e.value, roleNameServer)
		case "bootproto", "dhcpv6c", "ipv6_autoconf":
			p.dynamic = p.dynamic || e.is("dhcp bootp yes")
		case "onboot":
			p.unused = e.is("no false")
		case "name":
		default:
			if !b.take(e, key) { // a route's line begins with its destination
				line := span{0, text}.slice(strings.LastIndexByte(text[:e.value.at], '\n')+1, e.value.end())
				p.addCommand(line)
			}
		}
	}
	for _, number := range numbers {
		for _, s := range blocks[number].finish() {
			if s.addLength != nil {
				s.addLength = func(bits string) span { return span{len(text), "\nPREFIX" + number + "=" + bits + "\n"} }
			}
			p.settings = append(p.settings, s)
		}
	}
	return p
}

var (
	// yamlToken matches a comment, or else a word, with the colon that makes a quoted word a key.
	yamlToken = regexp.MustCompile(`(?m)(?:^|\s)#.*|(` + word.String() + `)(["']?[ \t]*:)?`)
	yamlTrue  = []string{"true", "yes", "on", "y"}
)

// parseNetplan reads netplan's YAML, in block or flow style. It needs only the last key before each value:
// under "addresses", an interface's addresses have a prefix length and name servers have none.
func parseNetplan(text string) (p parsed) {
	var key string
	for _, m := range yamlToken.FindAllStringSubmatchIndex(text, -1) {
		if m[2] < 0 {
			continue
		}
		w := span{m[2], text[m[2]:m[3]]}
		s, isAddress := parseWord(w)
		name, isKey := strings.CutSuffix(w.text, ":")
		switch {
		case isAddress && key == "addresses" && s.lengths != nil:
			s.role = roleOwn
		case isAddress && key == "addresses":
			s.role = roleNameServer
		case isAddress && slices.Contains([]string{"gateway4", "gateway6", "via"}, key):
			s.role = roleGateway
		case isAddress, name == "label", name == "lifetime": // these two are options within a list of addresses
		case isKey || m[4] >= 0:
			key = name
		case key == "dhcp4", key == "dhcp6", key == "accept-ra":
			p.dynamic = p.dynamic || slices.Contains(yamlTrue, strings.ToLower(name))
		}
		if isAddress {
			p.settings = append(p.settings, s)
		}
	}
	return p
}

// parseResolvConf reads /etc/resolv.conf.
func parseResolvConf(text string) (p parsed) {
	for _, e := range entries(text, spacedLine) {
		if e.key == "nameserver" {
			p.add(e.firstWord(), roleNameServer)
		}
	}
	return p
}

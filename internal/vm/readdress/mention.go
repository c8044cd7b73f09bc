package readdress

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// maxMentioned is how many addresses of one file are kept.
const maxMentioned = 16

// Mention lists the addresses and networks in a file. Nothing else of the file's content leaves the machine.
type Mention struct {
	Where     string         `json:"where"`
	Addresses []netip.Prefix `json:"addresses,omitempty"` // a single address has its full length
	// Partial says that Addresses may be incomplete: the file is too large or has too many of them, or
	// Where is a directory on another file system.
	Partial bool `json:"partial,omitempty"`
}

// Keep returns the mention with only the addresses that keep accepts.
func (m Mention) Keep(keep func(netip.Prefix) bool) Mention {
	all := m.Addresses
	m.Addresses = nil
	for _, p := range all {
		if keep(p) {
			m.Addresses = append(m.Addresses, p)
		}
	}
	return m
}

// List returns the addresses for a person to read.
func (m Mention) List() string {
	var words []string
	for _, p := range m.Addresses {
		if p.IsSingleIP() {
			words = append(words, p.Addr().String())
		} else {
			words = append(words, p.String())
		}
	}
	return strings.Join(words, ", ")
}

// String returns a sentence about a machine at home. It is safe to print after BoundMentions.
func (m Mention) String() string {
	if len(m.Addresses) == 0 {
		return m.Where + " was not searched in full, and may contain addresses that move"
	}
	text := m.Where + " contains " + m.List()
	if m.Partial {
		text += " and possibly more"
	}
	return text + ", and is not changed in the copy"
}

// BoundMentions returns as many of the first mentions as fit into size bytes of JSON, with valid addresses
// and names that are safe to print. It returns nil only for nil.
func BoundMentions(all []Mention, size int) (kept []Mention, complete bool) {
	kept = all[:0:0]
	for _, m := range all {
		b := Mention{Where: printable(m.Where, maxWhere), Partial: m.Partial || len(m.Addresses) > maxMentioned}
		size -= len(`{"where":"","addresses":[],"partial":true},`) + len(b.Where)
		for _, c := range b.Where {
			if strings.ContainsRune(`"\<>&`, c) {
				size -= len(`\u0000`)
			}
		}
		for _, p := range m.Addresses[:min(len(m.Addresses), maxMentioned)] {
			if p.IsValid() {
				b.Addresses, size = append(b.Addresses, p), size-len(`"",`)-len(p.String())
			}
		}
		if size < 0 {
			return kept, false
		}
		kept = append(kept, b)
	}
	return kept, true
}

// newMention keeps maxMentioned of a file's addresses, those of the lowest rank first. It prefers one
// address from each network to many from the same, so that most subnet rules find one.
func newMention(name string, found []netip.Prefix, rank func(netip.Prefix) int) Mention {
	type ranked struct {
		netip.Prefix
		rank, inNetwork int
	}
	var all []ranked
	seen, inNetwork := map[netip.Prefix]bool{}, map[netip.Prefix]int{}
	for _, p := range found {
		if !seen[p] {
			network, _ := p.Addr().Prefix(min(p.Addr().BitLen()-8, 64)) // the length is valid
			all = append(all, ranked{p, rank(p), min(inNetwork[network], 1)})
			seen[p] = true
			inNetwork[network]++
		}
	}
	m := Mention{Where: name, Partial: len(all) > maxMentioned}
	slices.SortStableFunc(all, func(a, b ranked) int {
		if m.Partial {
			return cmp.Or(a.inNetwork-b.inNetwork, a.rank-b.rank)
		}
		return a.rank - b.rank
	})
	for _, r := range all[:min(len(all), maxMentioned)] {
		m.Addresses = append(m.Addresses, r.Prefix)
	}
	return m
}

// shortNetwork matches the networks of hosts.allow, Samba and MySQL, as in "10.0.0." and "192.168.%".
var shortNetwork = regexp.MustCompile(`^(\d+\.\d+\.\d+|10\.\d+|172\.\d+|192\.168)\.+$`)

// mentioned returns the unicast addresses and networks in a text of any format, such as those in URLs.
// It skips comment lines.
func mentioned(text string) (found []netip.Prefix) {
	separates := func(c rune) bool {
		isAlphanumeric := '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
		return !isAlphanumeric && c != '.' && c != ':' && c != '/'
	}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if !strings.ContainsAny(line, ".:") || line[0] == '#' || line[0] == ';' || strings.HasPrefix(line, "// ") {
			continue
		}
		for w := range strings.FieldsFuncSeq(strings.ReplaceAll(line, "]/", "/"), separates) {
			if strings.Count(w, ".") < 2 && strings.Count(w, ":") < 2 {
				continue
			}
			for more := true; more; {
				var host string
				host, w, more = strings.Cut(w, "/")
				found = appendMentioned(found, host, w)
			}
		}
	}
	return found
}

// appendMentioned appends the addresses in a word. rest is what follows the next slash.
func appendMentioned(found []netip.Prefix, word, rest string) []netip.Prefix {
	candidates := []string{word}
	if strings.Contains(word, ".") { // as in tcp:10.0.0.7:80
		candidates = strings.Split(word, ":")
	} else if key, value, _ := strings.Cut(word, ":"); len(key) > 4 || strings.Trim(key, "0123456789abcdefABCDEF") != "" {
		candidates[0] = value // as in IP:2001:db8::7
	}
	for i, text := range candidates {
		if text == "" || text[0] > '9' && !strings.Contains(text, ":") {
			continue
		}
		bits := -1
		if m := shortNetwork.FindStringSubmatch(text); m != nil {
			octets := strings.Count(m[1], ".") + 1
			text, bits = m[1]+strings.Repeat(".0", 4-octets), 8*octets
		}
		a, err := netip.ParseAddr(strings.TrimSuffix(text, "."))
		if err != nil || !isUnicast(a) {
			continue
		}
		s := setting{prefix: single(a)}
		if length, _, _ := strings.Cut(rest, "/"); bits >= 0 {
			s.prefix = netip.PrefixFrom(a, bits)
		} else if length, _, _ = strings.Cut(length, ":"); i == len(candidates)-1 {
			s.takeLength(span{text: length})
		}
		if s.prefix != s.prefix.Masked() { // a host with the length of its network
			s.prefix = single(a)
		}
		found = append(found, s.prefix)
	}
	return found
}

// isUnicast also rules out netmasks and their inverses.
func isUnicast(a netip.Addr) bool {
	first := a.AsSlice()[0]
	return a.IsGlobalUnicast() && first != 0 && (a.Is6() || first < 224)
}

// Moves reports whether an address, or a part of a network, is elsewhere under the rules. A network
// that contains both the old and the new addresses does not move.
func (r Rules) Moves(p netip.Prefix) bool {
	if a := p.Addr(); p.IsSingleIP() {
		moved, err := r.Gateway(a)
		dns, hasRule := r.byKey["dns."+a.String()]
		return err != nil || moved != a || hasRule && dns.to.Addr() != a
	}
	if moved, err := r.network(p); err != nil || moved.Addr() != p.Addr() {
		return true
	}
	for _, rule := range r.byKey {
		if within(rule.from, p) && !p.Contains(rule.to.Addr()) {
			return true
		}
	}
	return false
}

// within reports whether all of inner lies in outer.
func within(inner, outer netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

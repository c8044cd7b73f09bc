package readdress

import (
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
)

// These limits keep a machine's facts within the 64 KiB of a catalog document or a journal's record.
const (
	maxAddresses = 256
	maxServers   = 32 // gateways, and name servers
	maxKind      = 16 // bytes
	maxFixed     = 32
	maxWhere     = 120      // bytes
	maxMentions  = 12 << 10 // bytes of JSON
)

// Origin says where Facts come from. It is empty if nothing is known, as with an older version.
type Origin string

// The values of Origin.
const (
	// FromFiles means that Redoubt has read the network files inside the machine.
	FromFiles Origin = "files"
	// FromAgent means that a VM's guest agent has listed the addresses of its cards, static or not,
	// and that nothing else is known. The VM lacks the unit, or its agent may not read files.
	FromAgent Origin = "agent"
)

// Facts tell the secondary site which addresses a machine has.
type Facts struct {
	Origin Origin `json:"origin,omitempty"`
	// Unit says that the unit is enabled which applies the rules in a copy. Only FromFiles can tell.
	Unit bool `json:"unit,omitempty"`

	// The static addresses in the network files, in the order of those files.
	Addresses   []netip.Prefix `json:"addresses,omitempty"`
	Gateways    []netip.Addr   `json:"gateways,omitempty"`
	NameServers []netip.Addr   `json:"name_servers,omitempty"`

	Fixed []Fixed `json:"fixed,omitempty"`
	// Mentions has the addresses in the other files of /etc that are not listed in Fixed.
	Mentions []Mention `json:"mentions,omitempty"`
}

// Fixed is something that no rule can change.
type Fixed struct {
	Kind    FixedKind  `json:"kind"`
	Where   string     `json:"where,omitempty"`  // a file
	Address netip.Addr `json:"address,omitzero"` // for OtherFile and Unsupported
}

// FixedKind classifies a Fixed. Scripts read it.
type FixedKind string

// The values of FixedKind.
const (
	Dynamic     FixedKind = "dynamic"     // the file configures an interface by DHCP or SLAAC
	OtherFile   FixedKind = "other_file"  // a file that is not a network file contains one of Facts.Addresses
	CloudInit   FixedKind = "cloud_init"  // cloud-init has written the network file, and may write it again
	Unsupported FixedKind = "unsupported" // the file belongs to a network manager that the unit does not support
	More        FixedKind = "more"        // the search, Facts.Fixed or Facts.Mentions has been cut short
)

// String returns a sentence for a person. It is safe to print after Facts.Bounded.
func (f Fixed) String() string {
	switch f.Kind {
	case Dynamic:
		return f.Where + " asks for an address by DHCP or SLAAC, which no rule changes"
	case OtherFile:
		return f.Where + " contains " + f.Address.String() + ", and is not changed in the copy"
	case CloudInit:
		return "cloud-init wrote " + f.Where + ", and may restore the old addresses if it runs in the copy"
	case Unsupported:
		return f.Where + " sets " + f.Address.String() + " for a network manager that address rules do not support"
	case More:
		return "there are more files than can be searched or listed, so others in /etc may also contain addresses that move"
	}
	return f.Where + ": " + string(f.Kind)
}

// Lines returns the static addresses and what no rule can change, for a person to read. Of the
// mentions it has those of the machine's own networks.
func (f Facts) Lines() (lines []string) {
	for _, p := range f.Addresses {
		lines = append(lines, "static address "+p.String())
	}
	for _, fixed := range f.Fixed {
		lines = append(lines, "note for address rules: "+fixed.String())
	}
	for _, m := range f.Mentions {
		if m = m.Keep(func(p netip.Prefix) bool { return slices.ContainsFunc(f.Addresses, p.Overlaps) }); len(m.Addresses) > 0 {
			lines = append(lines, "note for address rules: "+m.String())
		}
	}
	return lines
}

// Bounded returns the facts with lists of limited length, valid addresses, and names that are safe to
// print. Use it on facts from another computer.
func (f Facts) Bounded() Facts {
	b := Facts{Origin: Origin(printable(string(f.Origin), maxKind)), Unit: f.Unit}
	for _, p := range f.Addresses {
		b.Addresses = addOnce(b.Addresses, p, maxAddresses)
	}
	for _, a := range f.Gateways {
		b.Gateways = addOnce(b.Gateways, a.WithZone(""), maxServers)
	}
	for _, a := range f.NameServers {
		b.NameServers = addOnce(b.NameServers, a.WithZone(""), maxServers)
	}
	for _, fixed := range f.Fixed {
		if len(b.Fixed) == maxFixed {
			b.Fixed = append(b.Fixed, Fixed{Kind: More})
			break
		}
		b.Fixed = append(b.Fixed, Fixed{FixedKind(printable(string(fixed.Kind), maxKind)), printable(fixed.Where, maxWhere), fixed.Address.WithZone("")})
	}
	var complete bool
	if b.Mentions, complete = BoundMentions(f.Mentions, maxMentions); !complete && !slices.Contains(b.Fixed, Fixed{Kind: More}) {
		b.Fixed = append(b.Fixed, Fixed{Kind: More})
	}
	return b
}

func printable(s string, limit int) string {
	return redoubt.Clip(strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return '?'
	}, s), limit)
}

// addOnce appends a valid address that the list lacks, up to the limit.
func addOnce[T interface {
	comparable
	IsValid() bool
}](list []T, a T, limit int) []T {
	if !a.IsValid() || len(list) == limit || slices.Contains(list, a) {
		return list
	}
	return append(list, a)
}

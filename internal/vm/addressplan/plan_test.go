package addressplan

import (
	"errors"
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

const moveSubnet = "subnet.10.0.0.0/24=10.1.0.0/24 "

func rules(text string) map[string]string {
	m := map[string]string{}
	for _, rule := range strings.Fields(text) {
		key, value, _ := strings.Cut(rule, "=")
		m[key] = value
	}
	return m
}

// site returns the machines a, b and so on. Each is described by its addresses and its own rules.
// Their gateway is 10.0.0.1. Nothing is known about one that has no address.
func site(forAll string, machines ...string) Site {
	s := Site{Rules: rules(forAll)}
	for i, text := range machines {
		m := Machine{Group: redoubt.GroupID(rune('a' + i)), Rules: rules(forAll), OwnRules: map[string]string{}}
		for _, word := range strings.Fields(text) {
			if p, err := netip.ParsePrefix(word); err == nil {
				m.Facts = readdress.Facts{Origin: readdress.FromFiles, Unit: true, Addresses: append(m.Facts.Addresses, p), Gateways: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}
			} else {
				maps.Copy(m.OwnRules, rules(word))
			}
		}
		maps.Copy(m.Rules, m.OwnRules)
		s.Machines = append(s.Machines, m)
	}
	return s
}

func mustMake(t *testing.T, s Site) []Plan {
	t.Helper()
	plans, err := Make(s.Machines)
	if err != nil {
		t.Fatal(err)
	}
	return plans
}

func TestRulesThatCauseADuplicateAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		site Site
		want string // in the error; empty if there is none
	}{
		"a subnet":              {site(moveSubnet, "10.0.0.5/24", "10.0.0.6/24"), ""},
		"a swap":                {site("address.10.0.0.5=10.0.0.6 address.10.0.0.6=10.0.0.5", "10.0.0.5/24", "10.0.0.6/24"), ""},
		"shared at home":        {site(moveSubnet, "10.0.0.5/24 10.0.0.100/24 172.17.0.1/16 127.0.0.1/8 fe80::1/64", "10.0.0.6/24 10.0.0.100/24 172.17.0.1/16 127.0.0.1/8 fe80::1/64"), ""},
		"the router itself":     {site(moveSubnet, "10.0.0.1/24", "10.0.0.6/24"), ""},
		"an existing gateway":   {site(moveSubnet+"gateway.10.0.0.1=10.1.0.9", "10.1.0.9/24", "10.0.0.6/24"), ""},
		"a part of a subnet":    {site("subnet.10.0.0.0/16=10.1.0.0/16", "subnet.10.0.5.0/24=10.1.5.0/24"), ""},
		"a point-to-point link": {site("address.10.0.0.5=10.1.0.0/31", "10.0.0.5/24"), ""},

		"a new address":          {site(moveSubnet, "10.0.0.5/24 address.10.0.0.5=10.1.0.6", "10.0.0.6/24"), "also the new address of b"},
		"an unchanged address":   {site(moveSubnet, "10.1.0.6/24", "10.0.0.6/24"), "the address of a, which no rule changes"},
		"IPv6":                   {site("subnet.2001:db8::/64=2001:db8:1::/64", "2001:db8::5/64", "2001:db8:1::5/64"), "2001:db8:1::5"},
		"within one machine":     {site(moveSubnet+"address.10.0.0.5=10.1.0.6", "10.0.0.5/24 10.0.0.6/24"), "also the new address of a"},
		"a moved gateway":        {site(moveSubnet+"address.10.0.0.5=10.1.0.1", "10.0.0.5/24"), "gateway"},
		"a gateway rule":         {site("gateway.10.0.0.1=10.1.0.254", "address.10.0.0.5=10.1.0.254"), "gateway"},
		"the broadcast address":  {site("address.10.0.0.5=10.1.0.255", "10.0.0.5/24"), "broadcast address of 10.1.0.0/24"},
		"the network address":    {site(moveSubnet + "address.10.9.0.5=10.1.0.0"), "network address of 10.1.0.0/24"},
		"unreported machines":    {site("", "address.10.0.0.5=10.1.0.5", "address.10.0.0.6=10.1.0.5"), "also the new address of b"},
		"no machines":            {site("address.10.0.0.5=10.1.0.5 address.10.0.0.6=10.1.0.5"), "the new address of 10.0.0.6"},
		"overlapping subnets":    {site(moveSubnet + "subnet.10.2.0.0/25=10.1.0.128/25"), "overlap"},
		"overlap between groups": {site("", moveSubnet, "subnet.10.2.0.0/24=10.1.0.0/24"), "overlap"},
	} {
		err := CheckChange(Site{}, c.site)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestConflictsCanBeFixedOneAtATime(t *testing.T) {
	machines := []string{"10.0.0.5/24", "10.0.0.6/24", "10.1.0.5/24", "10.1.0.6/24"}
	before := site(moveSubnet, machines...)
	if err := CheckChange(before, site(moveSubnet+"address.10.0.0.5=10.1.0.50", machines...)); err != nil {
		t.Error(err)
	}
	if CheckChange(before, site(moveSubnet+"address.10.0.0.5=10.1.0.6", machines...)) == nil {
		t.Error("one conflict was exchanged for another")
	}
}

func TestWhichCopyIsBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		site    Site
		running bool // the copy of a
		want    string
	}{
		"the first may start":          {site(moveSubnet+"address.10.0.0.5=10.1.0.6", "10.0.0.5/24", "10.0.0.6/24"), false, ""},
		"the second may not":           {site(moveSubnet+"address.10.0.0.5=10.1.0.6", "10.0.0.5/24", "10.0.0.6/24"), true, "b"},
		"an unchanged address wins":    {site(moveSubnet, "10.0.0.5/24", "10.1.0.5/24"), false, "a"},
		"unless a copy has it":         {site(moveSubnet, "10.0.0.5/24", "10.1.0.5/24"), true, "ab"},
		"a floating address is shared": {site(moveSubnet, "10.0.0.5/24", "10.0.0.5/24"), true, ""},
	} {
		if c.running {
			c.site.Machines[0].Copy = &mustMake(t, c.site)[0].Next
		}
		var blocked string
		for _, p := range mustMake(t, c.site) {
			if len(p.Conflicts) > 0 && p.Conflicts[0].Blocks {
				blocked += string(p.Group)
			}
		}
		if blocked != c.want {
			t.Errorf("%s: %q are blocked, want %q", name, blocked, c.want)
		}
	}
}

func TestARunningCopyKeepsItsAddressFromOthers(t *testing.T) {
	before, after := site(moveSubnet, "10.0.0.5/24", "10.0.0.6/24"), site(moveSubnet, "10.0.0.5/24 address.10.0.0.5=10.1.0.50", "10.0.0.6/24 address.10.0.0.6=10.1.0.5")
	after.Machines[0].Copy = &mustMake(t, before)[0].Next
	if err := CheckChange(before, after); err == nil || !strings.Contains(err.Error(), "in use by the copy of a") {
		t.Error(err)
	}
}

func TestWarnings(t *testing.T) {
	mention := func(address string) func(*readdress.Facts) {
		return func(f *readdress.Facts) {
			f.Fixed = []readdress.Fixed{{Kind: readdress.OtherFile, Where: "/etc/\x1bhosts", Address: netip.MustParseAddr(address)}}
		}
	}
	for _, c := range []struct {
		machine string
		change  func(*readdress.Facts)
		moves   bool
		want    string
	}{
		{"10.0.0.5/24", nil, true, ""},
		{"10.0.0.5/24", func(f *readdress.Facts) { f.Unit = false }, false, "lacks the unit"},
		{"10.0.0.5/24", func(f *readdress.Facts) { f.Unit, f.Origin = false, readdress.FromAgent }, true, "not known to have the unit"},
		{"address.10.0.0.5=10.1.0.9", nil, true, "addresses are unknown"},
		{"10.0.0.5/24", mention("10.0.0.5"), true, "/etc/?hosts contains 10.0.0.5"},
		{"10.0.0.5/24 10.7.0.5/24", mention("10.7.0.5"), true, ""},
		{"10.0.0.5/24 address.10.0.0.50=10.1.0.9", nil, true, "does not have that address"},
		{"10.0.0.5/24 address.10.0.0.5=10.2.0.5", nil, true, "the gateway 10.1.0.1 is on none"},
		{"10.0.0.200/24 subnet.10.0.0.0/24=10.1.0.0/25", nil, false, "does not fit"},
	} {
		s := site(moveSubnet, c.machine)
		if c.change != nil {
			c.change(&s.Machines[0].Facts)
		}
		p := mustMake(t, s)[0]
		if got := strings.Join(p.Warnings, "\n"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") || p.Next.Addresses()[0].Moves() != c.moves {
			t.Errorf("%s: want %q, got %q and %v", c.machine, c.want, got, p.Next.Changes)
		}
		if (p.Unmapped != nil) != (c.want == "does not fit") {
			t.Errorf("%s: unmapped: %v", c.machine, p.Unmapped)
		}
	}
}

func mentions(where string, addresses ...string) []readdress.Mention {
	m := readdress.Mention{Where: where}
	for _, a := range addresses {
		m.Addresses = append(m.Addresses, netip.MustParsePrefix(a))
	}
	return []readdress.Mention{m}
}

func TestFilesAreNamedIfWhatTheyMentionMoves(t *testing.T) {
	for name, c := range map[string]struct {
		site    Site
		partial bool
		want    string
	}{
		"a subnet":             {site(moveSubnet, "10.0.0.5/24"), false, "/etc/? contains 10.0.0.0/24, 10.0.0.8, and is not changed in the copy"},
		"another group's rule": {site("", "10.0.0.5/24", "10.0.0.8/24 address.10.0.0.8=10.0.0.9"), false, "/etc/? contains 10.0.0.8, and is not changed in the copy"},
		"another subnet":       {site("subnet.10.7.0.0/24=10.8.0.0/24", "10.0.0.5/24"), false, ""},
		"an incomplete search": {site("subnet.10.7.0.0/24=10.8.0.0/24", "10.0.0.5/24"), true, "/etc/? was not searched in full, and may contain addresses that move"},
		"no rules":             {site("", "10.0.0.5/24"), true, ""},
	} {
		f := &c.site.Machines[0].Facts
		f.Mentions = mentions("/etc/\x1b", "10.0.0.0/24", "10.0.0.8/32", "10.0.0.0/8", "192.0.2.1/32")
		f.Mentions[0].Partial = c.partial
		if got := strings.Join(mustMake(t, c.site)[0].Warnings, "\n"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAFailbackWarnsOnlyOfAddressesThatWereNotThereAtHome(t *testing.T) {
	home := readdress.Facts{NameServers: []netip.Addr{netip.MustParseAddr("10.1.0.53")}, Mentions: mentions("/etc/hosts", "10.1.0.9/32")}
	if got := FailbackWarnings(home, mentions("/etc/hosts", "10.1.0.9/32", "10.1.0.53/32"), false); got != nil {
		t.Error(got)
	}
	if got := FailbackWarnings(home, mentions("/etc/app", "10.1.0.9/32"), true); len(got) != 2 || !strings.HasPrefix(got[0], "/etc/app in the copy contains 10.1.0.9 ") {
		t.Error(got)
	}
}

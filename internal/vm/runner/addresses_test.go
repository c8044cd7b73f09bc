package runner

import (
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func TestAddressRulesReachTheGuestFromTheMappingAlone(t *testing.T) {
	oem := func(m Mapping) []string {
		rules, err := readdress.Parse(m)
		if err != nil {
			t.Fatal(err)
		}
		return rules.OEMStrings()
	}
	mapped, inTests := Mapping{"subnet.10.0.0.0/24": "10.1.0.0/24"}, Mapping{"subnet.10.0.0.0/24": "10.1.0.0/24", "test.addresses": "new"}
	sysinfo := "<sysinfo type='smbios'><system><entry name='serial'>42</entry></system><oemStrings><entry>own</entry><entry>" +
		oem(Mapping{"address.10.0.0.5": "10.1.0.1"})[0] + "</entry></oemStrings></sysinfo>"
	used, unused := sysinfo+"<os><smbios mode='sysinfo'/>", sysinfo+"<os><smbios mode='emulate'/>"
	for name, c := range map[string]struct {
		os     string
		order  Order
		want   []string
		serial string
	}{
		"no sysinfo":            {"<os>", Order{Mapping: mapped}, oem(mapped), ""},
		"its own sysinfo":       {used, Order{Mapping: mapped}, append([]string{"own"}, oem(mapped)...), "42"},
		"an unused sysinfo":     {unused, Order{Mapping: mapped}, oem(mapped), ""},
		"no rules":              {used, Order{}, []string{"own"}, "42"},
		"a test":                {used, Order{Mapping: mapped, Test: "test"}, []string{"own"}, "42"},
		"a test with the rules": {"<os>", Order{Mapping: inTests, Test: "test"}, oem(mapped), ""},
	} {
		b := &builder{def: sample(t, "installed"), Order: c.order}
		b.def.XML = strings.Replace(b.def.XML, "<os>", c.os, 1)
		if err := b.build(); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, entry := range b.domain.FindElements("sysinfo/oemStrings/entry") {
			got = append(got, entry.Text())
		}
		visible := len(b.domain.FindElements("os/smbios")) == 1 && attr(b.domain, "os/smbios", "mode") == "sysinfo"
		if xml, _ := b.xml(); !slices.Equal(got, c.want) || !visible || text(b.domain, "sysinfo/system/entry") != c.serial {
			t.Errorf("%s: %s", name, xml)
		}
	}
}

func TestThePortCheckUsesTheNewAddress(t *testing.T) {
	m := &machine{record: record{Defined: Mapping{"subnet.10.0.0.0/24": "10.1.0.0/24", "address.2001:db8::5": "2001:db8:1::5"}}}
	for old, want := range map[string]string{"10.0.0.5": "10.1.0.5", "10.1.0.5": "10.1.0.5", "2001:db8:0::5": "2001:db8:1::5"} {
		// The test's bridge does not exist, so nothing is sent, and the error names the address.
		m.Network = "redoubt-test-00000000"
		if err := m.knock(t.Context(), net.JoinHostPort(old, "22")); err == nil || !strings.Contains(err.Error(), "connect to "+want+";") {
			t.Errorf("%s: %v", old, err)
		}
	}
}

func TestAServerIsReadyOnlyWithANewAddress(t *testing.T) {
	for _, c := range []struct {
		has     string
		state   State
		missing int
	}{
		{"10.0.0.5/24 10.1.0.50/24", Booting, 2},
		{"10.1.0.5/24", Ready, 1},
		{"10.1.0.5/24 2001:db8::5/64", Ready, 0},
		{strings.Repeat("172.17.0.1/16 ", 9) + "10.1.0.5/24", Ready, 0}, // the report is cut short
	} {
		m := Open(Options{Dir: t.TempDir()}).hold(record{Order: Order{NewAddresses: []string{"10.1.0.5", "2001:db8::5"}}, DefaultProof: reportProof})
		if err := os.WriteFile(m.r.dir(reportFile), vm.BootReport{Booted: true, Addresses: strings.Fields(c.has)}.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := m.observeBoot(t.Context(), false); r.State != c.state || len(r.MissingAddresses) != c.missing {
			t.Errorf("%s: %+v", c.has, r)
		}
	}
}

func TestAVMGetsSomeTimeForItsNewAddresses(t *testing.T) {
	now := time.Now()
	m := Open(Options{Dir: t.TempDir(), Now: func() time.Time { return now }}).hold(record{Order: Order{NewAddresses: []string{"10.1.0.5"}}, DefaultProof: "running"})
	if err := os.WriteFile(m.r.dir(reportFile), vm.BootReport{Booted: true, Addresses: []string{"10.0.0.5/24"}}.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, want := range []State{Booting, Booting, Ready} {
		if r := m.observeBoot(t.Context(), false); r.State != want || len(r.MissingAddresses) != 1 {
			t.Errorf("got %+v, want %s", r, want)
		}
		now = now.Add(addressWait / 2)
	}
}

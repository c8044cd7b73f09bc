package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// testAddressesKey chooses the addresses of a test failover: old, which is the default, or new.
const testAddressesKey = "test.addresses"

// AddressRules returns the address rules that apply to production or to a test failover, or nil.
func (m Mapping) AddressRules(test bool) Mapping {
	rules := maps.Clone(m)
	maps.DeleteFunc(rules, func(key, _ string) bool { return !readdress.IsKey(key) })
	if len(rules) == 0 || test && m[testAddressesKey] != "new" {
		return nil
	}
	return rules
}

// WithAddressRules returns a mapping that gives a copy exactly these address rules, even in a test failover.
func (m Mapping) WithAddressRules(rules Mapping) Mapping {
	out := Mapping{}
	for key, value := range m {
		if !readdress.IsKey(key) && key != testAddressesKey {
			out[key] = value
		}
	}
	if len(rules) > 0 {
		maps.Copy(out, rules)
		out[testAddressesKey] = "new"
	}
	return out
}

// passAddressRules puts the rules into the domain's OEM strings. It removes any that came with the
// definition, because the site has not checked those for duplicates.
func (b *builder) passAddressRules() error {
	for _, entry := range b.domain.FindElements("sysinfo/*/entry") {
		if strings.Contains(entry.Text(), readdress.OEMPrefix) {
			b.explain(b.originals[entry], "only redoubt vm map sets address rules")
			entry.Parent().RemoveChild(entry)
		}
	}
	rules, err := readdress.Parse(b.Mapping.AddressRules(b.Test != ""))
	if err != nil || rules.Empty() {
		return err
	}
	if attr(b.domain, "os/smbios", "mode") != "sysinfo" {
		// The guest does not see its <sysinfo> at home, so it must not see it here either.
		for _, info := range b.domain.SelectElements("sysinfo") {
			b.explain(b.originals[info], "the VM does not use it, and the address rules need the element")
		}
		drop(b.domain, "sysinfo", "os/smbios")
		b.expect(add(b.domain.SelectElement("os"), "smbios", "mode", "sysinfo"))
	}
	info := b.domain.SelectElement("sysinfo")
	if info == nil {
		info = add(b.domain, "sysinfo", "type", "smbios")
		b.expect(info)
	}
	oem := info.SelectElement("oemStrings")
	if oem == nil {
		oem = add(info, "oemStrings")
		b.expect(oem)
	}
	for _, s := range rules.OEMStrings() {
		entry := add(oem, "entry")
		entry.SetText(s)
		b.expect(entry)
	}
	return nil
}

// addressRules returns the rules that the domain was defined with.
func (m *machine) addressRules() readdress.Rules {
	rules, _ := readdress.Parse(m.Defined.AddressRules(m.Test != "")) // the domain would not have been defined
	return rules
}

// newAddress returns the address that the copy has in place of one at home.
func (m *machine) newAddress(host string) string {
	old, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	moved, _ := m.addressRules().Host(old.Unmap()) // with an error, the copy keeps the old address
	return moved.String()
}

// newAddressFiles returns the files in which a VM has found its new addresses, or nil if its agent cannot tell.
func (m *machine) newAddressFiles(ctx context.Context) (files []readdress.Mention, _ error) {
	d, err := m.inspect(ctx)
	if err != nil || isOff(d) || !d.HasAgent() {
		return nil, err
	}
	if text := readdress.ReadGuestFile(ctx, m.virt, m.Domain, readdress.NewAddressesFile); len(text) > 0 {
		err = json.Unmarshal(text, &files)
	}
	return files, err
}

// addressWait is how long a VM that has otherwise booted may take to show its new addresses. Its
// agent can start before its network. An address that it still lacks may well come from DHCP.
const addressWait = time.Minute

// addressWatch is what is known about the addresses of a running guest.
type addressWatch struct {
	missing  []string
	complete bool      // the guest was seen with all of NewAddresses
	asked    time.Time // when its agent was last asked
	booted   time.Time // when its boot check first passed
}

// awaitAddresses returns an error for as long as it is worth waiting for the missing addresses.
func (m *machine) awaitAddresses(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	now := m.r.o.Now()
	if m.addresses.booted = cmp.Or(m.addresses.booted, now); now.Sub(m.addresses.booted) >= addressWait {
		return nil
	}
	return errNoNewAddress(missing)
}

// missingAddresses returns the new addresses that the guest does not have, according to its boot report
// or else to its agent. It returns nil if neither can tell.
func (m *machine) missingAddresses(ctx context.Context, report *vm.BootReport, agent bool) (missing []string) {
	var has []string
	switch {
	case len(m.NewAddresses) == 0, m.addresses.complete:
		return nil
	case report != nil:
		if has = report.Addresses; !report.Booted || report.OmitsAddresses() {
			return nil
		}
	case agent && m.proved != "" && m.r.o.Now().Sub(m.addresses.asked) < addressWait:
		return m.addresses.missing
	case agent:
		m.addresses.asked = m.r.o.Now()
		interfaces, err := m.virt.GuestInterfaces(ctx, m.Domain)
		if err != nil {
			return m.addresses.missing
		}
		for _, i := range interfaces {
			for _, a := range i.Addresses {
				has = append(has, a.String())
			}
		}
	default:
		return nil
	}
	for _, want := range m.NewAddresses {
		if !slices.ContainsFunc(has, func(a string) bool { return strings.HasPrefix(a, want+"/") }) {
			missing = append(missing, want)
		}
	}
	m.addresses.missing, m.addresses.complete = missing, len(missing) == 0
	return missing
}

func errNoNewAddress(missing []string) error {
	return fmt.Errorf("the guest has booted without its new address %s; see journalctl -b in the copy", strings.Join(missing, ", "))
}

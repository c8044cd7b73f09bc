package runner

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// The releases of libvirt that added a feature.
const (
	sinceITCO          = 9_001_000
	sinceQcow2Firmware = 9_002_000
	sinceTPMProfiles   = 10_010_000
)

// newerSettings lists allowed settings that an older libvirt does not know. It ignores most of
// them without an error, so they are removed here, where the comparison sees it.
var newerSettings = []struct {
	since           libvirt.Version
	path, attribute string
}{
	{8_006_000, "os/loader", "stateless"},
	{8_007_000, "cpu/maxphysaddr", ""},
	{sinceITCO, "devices/watchdog[@model='itco']", ""},
	{9_003_000, "cpu/maxphysaddr", "limit"},
	{9_007_000, "devices/disk/blockio", "discard_granularity"},
	{10_000_000, "devices/disk/driver/iothreads", ""},
	{10_001_000, "cpu/topology", "clusters"},
}

// adaptTo fits the domain to the runner's version of libvirt.
func (b *builder) adaptTo(version libvirt.Version) {
	for _, s := range newerSettings {
		if version >= s.since {
			continue
		}
		for _, e := range b.domain.FindElements(s.path) {
			b.remove(part{e, s.attribute}, "the runner's libvirt is too old for this setting")
		}
	}
	// Newer versions give each q35 machine a watchdog that resets it, unless the XML has one.
	isQ35 := strings.Contains(attr(b.domain, "os/type", "machine"), "q35")
	if version >= sinceITCO && isQ35 && b.domain.FindElement("devices/watchdog[@model='itco']") == nil {
		action := cmp.Or(attr(b.domain, "devices/watchdog", "action"), "none") // all watchdogs must have the same
		add(b.domain.SelectElement("devices"), "watchdog", "model", "itco", "action", action)
	}
	profile := attr(b.home, "devices/tpm/backend/profile", "name")
	if version < sinceTPMProfiles && profile != "" && profile != "null" {
		b.risk("the VM's TPM state has the profile %s, which needs libtpms 0.10: upgrade the runner to that version and to libvirt 10.10", profile)
	}
	b.checkFirmwareFormat(version)
}

// remove takes a part out of the domain.
func (b *builder) remove(p part, reason string) {
	if p.attribute == "" {
		p.element.Parent().RemoveChild(p.element)
	} else if p.element.RemoveAttr(p.attribute) == nil {
		return
	}
	b.explain(b.originals[p.element], "%s", reason)
}

// optionalParts returns what a guest can boot without, parents before their children.
func (b *builder) optionalParts() (parts []part) {
	essential := []string{"acpi", "apic", "pae", "smm", "gic", "hyperv", "kvm"}
	for _, path := range strings.Fields(`features/* features/hyperv/* features/kvm/* cpu/feature cpu/cache cpu/maxphysaddr clock/timer pm
		devices/watchdog devices/sound devices/panic devices/rng devices/iommu devices/memballoon devices/disk/iotune devices/*/alias devices/*/acpi`) {
		for _, e := range b.domain.FindElements(path) {
			if path != "features/*" || !slices.Contains(essential, e.Tag) {
				parts = append(parts, part{element: e})
			}
		}
	}
	for _, driver := range b.domain.FindElements("devices/*/driver") {
		for _, a := range driver.Attr {
			if !slices.Contains([]string{"name", "type", "error_policy", "rerror_policy"}, a.Key) {
				parts = append(parts, part{driver, a.Key})
			}
		}
	}
	return parts
}

// maxValidations bounds the calls to libvirt for one domain.
const maxValidations = 100

// validate shows the domain to the runner's libvirt. If libvirt refuses it because of optional
// parts, those are removed; any other refusal is a risk. It returns QEMU's command line, if any.
func (b *builder) validate(ctx context.Context, conn *libvirt.Conn) (command string, _ error) {
	// libvirt would create tap devices, or look for swtpm's socket. Other checks cover these.
	omit := map[part]bool{}
	for _, path := range []string{"devices/interface", "devices/tpm", "devices/serial/log"} {
		for _, e := range b.domain.FindElements(path) {
			omit[part{element: e}] = true
		}
	}
	calls := 0
	tryWithout := func(parts []part) (libvirt.Verdict, error) {
		calls++
		omit := maps.Clone(omit)
		for _, p := range parts {
			omit[p] = true
		}
		xml, err := etree.NewDocumentWithRoot(copyWithout(b.domain, omit)).WriteToString()
		if err != nil {
			return libvirt.Verdict{}, err
		}
		return conn.Validate(ctx, xml)
	}
	v, err := tryWithout(nil)
	if err != nil || v.Refusal == "" {
		return v.Command, err
	}
	optional := b.optionalParts()
	if v, err = tryWithout(optional); err != nil {
		return "", err
	} else if v.Refusal != "" {
		b.risk("the runner's libvirt refuses the definition: %s: change the definition on the protected host, or upgrade the runner", v.Refusal)
		return "", nil
	}

	// restore puts optional[from:to] back, and halves the range until it has found the parts
	// that libvirt refuses. The parts from to on are still omitted.
	var restore func(from, to int) error
	restore = func(from, to int) error {
		v, err := tryWithout(optional[to:])
		switch {
		case err != nil || v.Refusal == "":
			return err
		case to-from > 1 && calls < maxValidations:
			if err := restore(from, (from+to)/2); err != nil {
				return err
			}
			return restore((from+to)/2, to)
		}
		for _, p := range optional[from:to] {
			b.remove(p, "the runner's libvirt refuses this setting: "+v.Refusal)
		}
		return nil
	}
	return v.Command, restore(0, len(optional))
}

func copyWithout(e *etree.Element, omit map[part]bool) *etree.Element {
	out := etree.NewElement(e.FullTag())
	out.SetText(e.Text())
	for _, a := range e.Attr {
		if !omit[part{e, a.Key}] {
			out.CreateAttr(a.FullKey(), a.Value)
		}
	}
	for _, child := range e.ChildElements() {
		if !omit[part{element: child}] {
			out.AddChild(copyWithout(child, omit))
		}
	}
	return out
}

package runner

// QEMU does not start if KVM lacks one of a domain's Hyper-V enlightenments, such as evmcs on a
// processor from AMD. libvirt does not notice that when it validates the domain, and the list in its
// capabilities can omit enlightenments that work. So the runner tries them in an empty, paused domain.

import (
	"context"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/beevik/etree"
)

const (
	hypervPrefix = "hyperv."
	probeName    = "redoubt-hyperv-check"
	// probeTimeout bounds all tries for one definition, and probeFor is how long their results stand.
	probeTimeout = 20 * time.Second
	probeFor     = 10 * time.Minute
)

// enlightenments are the children of <hyperv> that libvirt knows, and time, which is its timer hypervclock.
var enlightenments = strings.Fields("time relaxed vapic spinlocks vpindex runtime synic stimer reset vendor_id frequencies reenlightenment tlbflush ipi evmcs avic emsr_bitmap xmm_input")

// dependsOn has the enlightenments that QEMU refuses without certain others.
var dependsOn = map[string][]string{"synic": {"vpindex"}, "stimer": {"synic", "time"}, "tlbflush": {"vpindex"}, "ipi": {"vpindex"}, "evmcs": {"vapic"}}

// needsEnlightenment reports whether name is other, or depends on it.
func needsEnlightenment(name, other string) bool {
	return name == other || slices.ContainsFunc(dependsOn[name], func(base string) bool { return needsEnlightenment(base, other) })
}

// dropping returns the key that drops an enlightenment, if there is one.
func (m Mapping) dropping(name string) string {
	for _, other := range enlightenments {
		if m[hypervPrefix+other] == "off" && needsEnlightenment(name, other) {
			return hypervPrefix + other
		}
	}
	return ""
}

// enabledEnlightenments lists each one after those that it depends on, as libvirt does within <hyperv>.
func enabledEnlightenments(domain *etree.Element) []*etree.Element {
	return append(domain.FindElements("clock/timer[@name='hypervclock'][@present='yes']"), domain.FindElements("features/hyperv/*[@state='on']")...)
}

func enlightenmentName(e *etree.Element) string {
	if e.Tag == "timer" {
		return "time"
	}
	return e.Tag
}

// dropEnlightenments applies the mapping's hyperv keys.
func (b *builder) dropEnlightenments() {
	for _, e := range enabledEnlightenments(b.domain) {
		if key := b.Mapping.dropping(enlightenmentName(e)); key != "" {
			b.remove(part{element: e}, "the mapping has "+key+"=off")
		}
	}
}

// checkEnlightenments notes those with which an empty domain does not start. They are risks and
// not lacks, because a start can fail for other reasons.
func (b *builder) checkEnlightenments(starts func(xml string) (bool, error)) {
	wanted := slices.DeleteFunc(enabledEnlightenments(b.domain), func(e *etree.Element) bool { return !slices.Contains(enlightenments, enlightenmentName(e)) })
	if attr(b.domain, ".", "type") != "kvm" || len(wanted) > len(enlightenments) {
		return
	}
	var err error
	failsWithFirst := func(n int) bool {
		ok := true
		if err == nil {
			ok, err = starts(b.probeXML(wanted[:n]))
		}
		return !ok
	}
	for len(wanted) > 0 && failsWithFirst(len(wanted)) {
		n := sort.Search(len(wanted), failsWithFirst)
		if err != nil || n == 0 { // the enlightenments are not known to be the cause
			return
		}
		name := enlightenmentName(wanted[n-1])
		b.risk("the runner cannot start a VM with the Hyper-V enlightenment %s: drop it with %s", name, mapCommand(hypervPrefix+name, "off"))
		wanted = slices.DeleteFunc(wanted, func(e *etree.Element) bool { return needsEnlightenment(enlightenmentName(e), name) })
	}
}

// probeXML returns a domain without devices that has the processor of b's domain, and these enlightenments.
func (b *builder) probeXML(with []*etree.Element) string {
	d := element("domain", "type", "kvm")
	add(d, "name").SetText(probeName)
	add(d, "memory", "unit", "MiB").SetText("16")
	add(d, "os").AddChild(find(b.domain, "os/type").Copy())
	features, devices := add(d, "features"), add(d, "devices")
	add(features, "acpi")
	hyperv, clock := add(features, "hyperv"), add(d, "clock", "offset", "utc")
	for _, e := range with {
		if e.Tag == "timer" {
			clock.AddChild(e.Copy())
		} else {
			hyperv.AddChild(e.Copy())
		}
	}
	if cpu := b.domain.SelectElement("cpu"); cpu != nil {
		d.AddChild(cpu.Copy())
		drop(d, "cpu/topology", "cpu/numa")
	}
	if emulator := b.domain.FindElement("devices/emulator"); emulator != nil {
		devices.AddChild(emulator.Copy())
	}
	add(devices, "controller", "type", "usb", "model", "none")
	add(devices, "memballoon", "model", "none")
	xml, _ := etree.NewDocumentWithRoot(d).WriteToString() // into memory
	return xml
}

// probes starts one empty domain at a time, and remembers the results, which many VMs share.
type probes struct {
	mu      sync.Mutex
	since   time.Time
	started map[string]bool // by XML
}

// probeEnlightenments is checkEnlightenments with this host's libvirt.
func (r *Runner) probeEnlightenments(ctx context.Context, b *builder) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p := &r.probes
	b.checkEnlightenments(func(xml string) (started bool, err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if time.Since(p.since) > probeFor {
			p.since, p.started = time.Now(), map[string]bool{}
		}
		started, known := p.started[xml]
		if !known {
			if started, err = r.libvirt.TryStart(ctx, xml); err == nil && !started { // One refusal may have a passing cause.
				started, err = r.libvirt.TryStart(ctx, xml)
			}
			if err == nil {
				p.started[xml] = started
			}
		}
		return started, err
	})
}

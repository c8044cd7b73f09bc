package runner

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Fit says what this host lacks to start a machine.
func (r *Runner) Fit(ctx context.Context, t Trial) (Fit, error) {
	o := Order{Group: t.Group, Mapping: t.Mapping}
	if t.Test {
		o.Test, o.Network = "test", "test"
	}
	fit, err := r.backend.fit(ctx, o, &t.Definition, t.NVRAMSize)
	if err != nil {
		return Fit{}, err
	}
	if err := makeDir(r.o.Dir); err != nil {
		fit.lack("the runner cannot create its directory for VMs: %v", err)
	}
	fit.AppliesAddressRules, fit.DropsEnlightenments = true, true
	return fit, nil
}

// refusal returns the lacks as an error, or nil if there are none.
func (f *Fit) refusal() error {
	if len(f.Lacks) == 0 {
		return nil
	}
	return errors.New(strings.Join(f.Lacks, "; "))
}

func (l libvirtBackend) fit(ctx context.Context, o Order, def *vm.Definition, nvramSize int) (Fit, error) {
	b, err := l.r.draft(ctx, o, def, nvramSize)
	if err != nil {
		return Fit{}, err
	}
	if len(b.Lacks) == 0 {
		l.r.probeEnlightenments(ctx, b)
	}
	return b.Fit, nil
}

// draft builds the domain for an order, and checks that this host can run it.
func (r *Runner) draft(ctx context.Context, o Order, def *vm.Definition, nvramSize int) (*builder, error) {
	b := &builder{Order: o, def: def, dir: r.dir(o.ID), socket: r.socket(o.ID), nvramSize: nvramSize}
	if def.Kind == vm.Proxmox {
		b.lack("a Proxmox VM needs a Proxmox node as its runner: add one with a token from redoubt token create --role runner")
		return b, nil
	}
	if err := b.build(); err != nil {
		return nil, err
	}
	offer, err := r.libvirt.Offer(ctx)
	if err != nil {
		return nil, err
	}
	if err := offer.Versions.Check(); err != nil {
		b.lack("%v: upgrade the runner", err)
	}
	b.adaptTo(offer.Versions.Libvirt)
	if err := b.checkNeeds(ctx, r.libvirt, offer); err != nil {
		return nil, err
	}
	b.checkProof(Proof(b.Mapping["ready"]), b.defaultProof(), b.hasDevice)
	if emulator := b.checkPlatform(offer); emulator != "" {
		caps, err := r.libvirt.Capabilities(ctx, emulator, attr(b.domain, "os/type", "arch"), attr(b.domain, "os/type", "machine"), attr(b.domain, ".", "type"))
		if err != nil {
			return nil, err
		}
		b.checkCPU(caps)
		b.checkDevices(caps)
	}
	if len(b.Lacks) == 0 { // otherwise libvirt would repeat the first of them
		command, err := b.validate(ctx, r.libvirt)
		if err != nil {
			return nil, err
		}
		b.checkFirmwareSize(command)
	}
	for _, line := range b.differences() {
		b.leaveOut("%s", line)
	}
	switch d, err := r.libvirt.Inspect(ctx, b.name); {
	case errors.Is(err, redoubt.ErrNotFound):
	case err != nil:
		return nil, err
	case !r.createdFor(o.Group, d):
		b.lack("another VM on the runner is already named %s: rename one of them with virsh domrename", b.name)
	}
	return b, nil
}

// createdFor reports whether this runner has made d for a group.
func (r *Runner) createdFor(group string, d *libvirt.Domain) bool {
	return slices.ContainsFunc(r.all(), func(m *machine) bool { return m.group == group && m.is(d) })
}

// checkNeeds notes the files, networks, interfaces and memory that this host lacks.
func (b *builder) checkNeeds(ctx context.Context, conn *libvirt.Conn, offer libvirt.Offer) error {
	for _, n := range b.needs {
		switch n.kind {
		case "file":
			if _, err := os.Stat(n.name); err != nil {
				b.lack("the runner has no file %s: install it, or run %s", n.name, mapCommand(n.key, "PATH"))
			}
		case "network":
			if !slices.Contains(offer.Networks, n.name) {
				b.lack("the runner has no active network %s: start one, or run %s", n.name, mapCommand(n.key, "NETWORK"))
			} else if problem, err := conn.NetworkProblem(ctx, n.name); err != nil {
				return err
			} else if problem != "" {
				b.lack("%s: fix the network, or run %s", problem, mapCommand(n.key, "NETWORK"))
			}
		default:
			if !conn.HasInterface(ctx, n.name) {
				b.lack("the runner has no %s %s: choose another network for the VM with %s", n.kind, n.name, mapCommand(n.key, "bridge:NAME"))
			}
		}
	}
	b.Needs, b.Free = b.memory(), offer.Free
	b.checkMemory(offer.Memory, b.Test != "")
	return nil
}

// checkMemory compares Needs with Free, and with all the bytes that the host has.
func (f *Fit) checkMemory(total int64, test bool) {
	switch {
	case f.Needs > total:
		f.lack("the VM needs %d MiB of memory, and the runner has only %d MiB: give it less with %s", f.Needs>>20, total>>20, mapCommand("memory", "SIZE"))
	case f.Needs > f.Free && test:
		f.lack("the VM needs %d MiB of memory, and running VMs leave only %d MiB for a test failover", f.Needs>>20, max(0, f.Free>>20))
	}
}

// memory returns the bytes that libvirt would give the domain: NUMA cells and memory modules go
// before its total.
func (b *builder) memory() int64 {
	size := func(number, unit string) int64 {
		kib, err := strconv.ParseUint(number, 10, 36)
		if err != nil || unit != "" && unit != "KiB" {
			b.lack("the VM's definition does not give its memory size in KiB, as libvirt does: choose another recovery point")
			return 0
		}
		return int64(kib) << 10
	}
	var cells int64
	for _, cell := range b.domain.FindElements("cpu/numa/cell") {
		cells = min(cells+size(attr(cell, ".", "memory"), attr(cell, ".", "unit")), 1<<60)
	}
	for _, module := range b.domain.FindElements("devices/memory/target/size") {
		cells = min(cells+size(module.Text(), attr(module, ".", "unit")), 1<<60)
	}
	return max(cells, size(text(b.domain, "memory"), attr(b.domain, "memory", "unit")))
}

// checkPlatform returns the emulator, unless it lacks the domain's type or machine type.
func (b *builder) checkPlatform(offer libvirt.Offer) (emulator string) {
	arch, machine, typ := attr(b.domain, "os/type", "arch"), attr(b.domain, "os/type", "machine"), attr(b.domain, ".", "type")
	i := slices.IndexFunc(offer.Guests, func(g libvirtxml.CapsGuest) bool { return g.Arch.Name == arch })
	switch {
	case b.Mapping["emulator"] != "":
		return b.Mapping["emulator"]
	case i < 0:
		b.lack("the runner has no QEMU for %s: install it, or run %s", arch, mapCommand("emulator", "PATH"))
		return ""
	}
	has := offer.Guests[i].Arch
	if !slices.ContainsFunc(has.Domains, func(d libvirtxml.CapsGuestDomain) bool { return d.Type == typ }) {
		b.lack("the runner does not support domain type %s: enable it, or switch to slow emulation with %s", typ, mapCommand("type", "qemu"))
		has.Emulator = ""
	}
	if !slices.ContainsFunc(has.Machines, func(m libvirtxml.CapsGuestMachine) bool { return m.Name == machine }) {
		b.lack("the runner has no machine type %s: choose another with %s", machine, mapCommand("machine."+machine, "TYPE"))
		has.Emulator = ""
	}
	return has.Emulator
}

func (b *builder) checkCPU(caps *libvirtxml.DomainCaps) {
	if n, _ := strconv.Atoi(text(b.domain, "vcpu")); n > int(caps.VCPU.Max) {
		b.lack("the VM has %d CPUs, and the runner allows only %d: give it fewer with %s", n, caps.VCPU.Max, mapCommand("cpus", "NUMBER"))
	}
	cpu := cpuOf(b.domain)
	// Such a domain starts without some features of its model.
	lenient := caps.Domain != "kvm" || attr(b.domain, "cpu", "check") == "none" || b.domain.FindElement("cpu/feature[@policy='disable']") != nil
	usable := func(m libvirtxml.DomainCapsCPUModel) bool { return m.Name == cpu && (lenient || m.Usable != "no") }
	provides := func(m libvirtxml.DomainCapsCPUMode) bool {
		asModel := m.Name == "custom" && slices.ContainsFunc(m.Models, usable)
		return m.Supported == "yes" && (m.Name == cpu || asModel)
	}
	if cpu != "" && !slices.ContainsFunc(caps.CPU.Modes, provides) {
		b.lack("the runner has no CPU model %s: choose another with %s", cpu, mapCommand("cpu."+cpu, "host-model"))
	}
}

func (b *builder) checkDevices(caps *libvirtxml.DomainCaps) {
	offers := func(enums []libvirtxml.DomainCapsEnum, value string) bool {
		return slices.ContainsFunc(enums, func(e libvirtxml.DomainCapsEnum) bool { return slices.Contains(e.Values, value) })
	}
	if attr(b.domain, "os", "firmware") == "efi" && !offers(caps.OS.Enums, "efi") {
		b.lack("the runner has no UEFI firmware: install ovmf or edk2")
	}
	if tpm := caps.Devices.TPM; tpm != nil && b.domain.FindElement("devices/tpm") != nil && !offers(tpm.Enums, "emulator") {
		b.lack("the runner has no emulated TPM: install swtpm and its tools")
	}
	for _, model := range b.domain.FindElements("devices/video/model") {
		if typ := attr(model, ".", "type"); !offers(cmp.Or(caps.Devices.Video, &libvirtxml.DomainCapsDevice{}).Enums, typ) {
			b.explain(b.originals[model], "the runner's QEMU does not have the VM's video model")
			model.Attr = []etree.Attr{{Key: "type", Value: "vga"}}
		}
	}
}

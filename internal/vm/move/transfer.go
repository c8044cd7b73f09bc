package move

import (
	"context"
	"errors"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// transfer copies the disks that the machine has not left yet, calls ready, and switches.
func (m *mover) transfer(ctx context.Context, ready func(context.Context) error) error {
	d, err := m.align(ctx)
	if err != nil {
		return err
	}
	if err := m.resume(ctx, d); err != nil {
		return err
	}
	todo := m.remaining(d)
	if len(todo) == 0 {
		return nil
	}
	if err := m.unchanged(ctx, d, todo); err != nil {
		return err
	}
	fill := m.mirrorAll
	if d.State == libvirt.Off {
		fill = m.convertAll
	}
	if err := fill(ctx, d, todo); err != nil {
		return err
	}
	m.passed("copied")
	if err := ready(ctx); err != nil {
		return err
	}
	m.passed("ready")
	if err := m.unchanged(ctx, d, todo); err != nil {
		return err
	}
	if err := m.checkUndisturbed(ctx, d, todo); err != nil {
		return err
	}
	return m.switchOver(context.WithoutCancel(ctx), d, todo)
}

func (m *mover) switchOver(ctx context.Context, d *libvirt.Domain, todo []disk) error {
	var mirrored []disk
	if d.State != libvirt.Off {
		mirrored = todo
	}
	if len(mirrored) > 0 && m.Plan.hasMetadata() {
		return m.switchPaused(ctx, d, todo)
	}
	if _, err := m.watch(ctx, d, mirrored); err != nil {
		return err
	}
	if err := m.defineDestinations(ctx, todo); err != nil {
		return err
	}
	m.passed("defined")
	refused := m.pivot(ctx, mirrored)
	d, err := m.settled(ctx)
	if err != nil {
		return err
	}
	return m.checkSwitched(d, refused)
}

func (m *mover) defineDestinations(ctx context.Context, disks []disk) error {
	return m.redefine(ctx, disks, func(k disk, e *etree.Element) error { return repoint(e, m.destination(k)) })
}

// pivot tries to switch every disk, even after libvirt has refused one.
func (m *mover) pivot(ctx context.Context, disks []disk) (refused error) {
	for _, k := range disks {
		refused = errors.Join(refused, m.virt.Pivot(ctx, m.name, k.Target))
		m.passed("pivoted")
	}
	return refused
}

// checkSwitched returns an error unless d has all its new disks. refused is the result of pivot.
func (m *mover) checkSwitched(d *libvirt.Domain, refused error) error {
	if left := m.remaining(d); len(left) > 0 { // if QEMU has died, the definition counts
		return errors.Join(refusal("", "disk %s was not switched to its new storage", left[0].Target), refused)
	}
	m.passed("switched")
	return nil
}

// destination is the storage that a disk is moved to.
func (m *mover) destination(k disk) libvirtxml.DomainDisk {
	if m.Plan.Direction == protect {
		return libvirt.NBDDisk(m.Plan.Socket, k.Export)
	}
	policy := m.Policies[k.Target]
	return libvirtxml.DomainDisk{
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: k.Image.format(), ErrorPolicy: policy.Write, RErrorPolicy: policy.Read},
		Source: k.Image.source(),
	}
}

func (m *mover) goal(k disk) string { return libvirt.Address(m.destination(k).Source) }

// arrived reports whether a domain has a disk's destination in its place.
func (m *mover) arrived(d *libvirtxml.Domain, k disk) bool {
	return libvirt.Address(attached(d, k.Target).Source) == m.goal(k)
}

func (m *mover) remaining(d *libvirt.Domain) []disk {
	return slices.DeleteFunc(slices.Clone(m.Plan.Disks), func(k disk) bool { return m.arrived(d.Live, k) })
}

// settled returns the machine once no copy is in the middle of its end.
func (m *mover) settled(ctx context.Context) (d *libvirt.Domain, err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	ending := func(k disk) bool {
		mirror := m.mirror(d, k)
		return mirror != nil && (mirror.Ready == "pivot" || mirror.Ready == "abort")
	}
	err = until(ctx, func() (_ bool, err error) {
		d, err = m.virt.Inspect(ctx, m.name)
		return err == nil && !slices.ContainsFunc(m.Plan.Disks, ending), err
	})
	return d, err
}

// following reports whether a disk needs only its pivot, after another one has had its own.
func (m *mover) following(d *libvirt.Domain, k disk) bool {
	mirror := m.mirror(d, k)
	return mirror != nil && mirror.Ready == "yes" && m.arrived(d.Config, k) && m.switched(d)
}

// align makes the definition name the disks that the machine runs from, but for those that are
// following, and returns the machine.
func (m *mover) align(ctx context.Context) (*libvirt.Domain, error) {
	for {
		d, err := m.settled(ctx)
		if err != nil {
			return nil, err
		}
		astray := slices.DeleteFunc(slices.Clone(m.Plan.Disks), func(k disk) bool {
			return m.arrived(d.Live, k) == m.arrived(d.Config, k) || m.following(d, k)
		})
		if len(astray) == 0 {
			return d, nil
		}
		if err := m.redefine(ctx, astray, func(k disk, e *etree.Element) error {
			if m.arrived(d.Live, k) {
				return repoint(e, m.destination(k))
			}
			return restore(k, e)
		}); err != nil {
			return nil, err
		}
	}
}

// unchanged returns nil if the plan still fits the machine.
func (m *mover) unchanged(ctx context.Context, was *libvirt.Domain, todo []disk) error {
	d, err := m.watch(ctx, was, nil)
	if err != nil {
		return err
	}
	for _, k := range todo {
		if libvirt.Address(attached(d.Live, k.Target).Source) != k.From || libvirt.Address(attached(d.Config, k.Target).Source) != k.From && !m.following(d, k) {
			return m.changed(k)
		}
	}
	return m.vetMachine(ctx, d)
}

func (m *mover) changed(k disk) error {
	return refusal("restore the disk's previous <source> in the VM's definition, or cancel the move with --cancel and start again", "the source of disk %s is no longer %s", k.Target, k.From)
}

// watch returns the machine, unless it was stopped or started, or a disk has lost its mirror.
func (m *mover) watch(ctx context.Context, was *libvirt.Domain, mirrored []disk) (*libvirt.Domain, error) {
	d, err := m.virt.Inspect(ctx, m.name)
	if err != nil {
		return nil, err
	}
	if d.Run != was.Run {
		return nil, refusal("", "the VM was stopped or started during the copy")
	}
	for _, k := range mirrored {
		if m.mirror(d, k) == nil {
			return nil, refusal("check whether redoubtd was stopped, and whether there is free space for "+k.Image.Path+"; see the logs of redoubtd and libvirt", "the copy of disk %s has failed", k.Target)
		}
	}
	return d, nil
}

func sizeOf(disks []disk) (n uint64) {
	for _, k := range disks {
		n += k.Image.Size
	}
	return n
}

package move

import (
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// The record does not say how far a move has come. The methods in this file read that from the domain.

// destination is the storage that a disk of the plan is moved to.
func (r *record) destination(k disk) libvirtxml.DomainDisk {
	if r.Plan.Direction == protect {
		return libvirt.NBDDisk(r.Plan.Socket, k.Export)
	}
	policy := r.Policies[k.Target]
	return libvirtxml.DomainDisk{
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: k.Image.format(), ErrorPolicy: policy.Write, RErrorPolicy: policy.Read},
		Source: k.Image.source(),
	}
}

// goal is the address of a disk's destination.
func (r *record) goal(k disk) string { return libvirt.Address(r.destination(k).Source) }

func addressAt(d *libvirtxml.Domain, target string) string {
	return libvirt.Address(libvirt.DiskAt(d, target).Source)
}

// arrived reports whether a domain has a disk's destination in its place.
func (r *record) arrived(d *libvirtxml.Domain, k disk) bool {
	return addressAt(d, k.Target) == r.goal(k)
}

// remaining returns the disks whose old storage the machine still runs from.
func (r *record) remaining(d *libvirt.Domain) []disk {
	return slices.DeleteFunc(slices.Clone(r.Plan.Disks), func(k disk) bool { return r.arrived(d.Live, k) })
}

// switched reports whether the machine uses one of the new disks.
func (r *record) switched(d *libvirt.Domain) bool {
	return slices.ContainsFunc(r.Plan.Disks, func(k disk) bool {
		return slices.ContainsFunc(d.Live.Devices.Disks, func(has libvirtxml.DomainDisk) bool { return libvirt.HasLayer(has, r.goal(k)) })
	})
}

// copyState is the state of a running machine's copy of a disk to its destination.
type copyState int

const (
	noCopy  copyState = iota
	copying           // the destination is incomplete
	inSync            // each write goes to both sides
	ending            // libvirt is in the middle of a pivot or an abort
)

func (r *record) copyState(d *libvirt.Domain, k disk) copyState {
	switch mirror := libvirt.DiskAt(d.Live, k.Target).Mirror; {
	case mirror == nil || libvirt.Address(mirror.Source) != r.goal(k):
		return noCopy
	case mirror.Ready == "yes":
		return inSync
	case mirror.Ready == "pivot", mirror.Ready == "abort":
		return ending
	}
	return copying
}

// following reports whether a disk needs only its pivot, after another one has had its own.
func (r *record) following(d *libvirt.Domain, k disk) bool {
	return r.copyState(d, k) == inSync && r.arrived(d.Config, k) && r.switched(d)
}

// misaligned returns the disks on whose storage the running machine and its definition disagree,
// except for those that are following.
func (r *record) misaligned(d *libvirt.Domain) []disk {
	return slices.DeleteFunc(slices.Clone(r.Plan.Disks), func(k disk) bool {
		return r.arrived(d.Live, k) == r.arrived(d.Config, k) || r.following(d, k)
	})
}

// hasOldSource reports whether a disk that has yet to move is still as the plan has found it.
func (r *record) hasOldSource(d *libvirt.Domain, k disk) bool {
	return addressAt(d.Live, k.Target) == k.From && (addressAt(d.Config, k.Target) == k.From || r.following(d, k))
}

func errSourceChanged(k disk) error {
	return refusal("restore the disk's previous <source> in the VM's definition, or cancel the move with --cancel and start again", "the source of disk %s is no longer %s", k.Target, k.From)
}

func sizeOf(disks []disk) (n uint64) {
	for _, k := range disks {
		n += k.Image.Size
	}
	return n
}

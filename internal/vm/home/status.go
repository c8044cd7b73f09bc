package home

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

var errMoving = errors.New("redoubt vm protect or redoubt vm release has not finished moving the VM's disks, so a failover would not start the VM")

// Status returns the machine as the last round saw it; nil if the group is none.
func (k *Reconciler) Status() *adminv1.Machine {
	m := k.status.Load()
	if m == nil && k.isMachine() {
		return k.describe(nil, nil)
	}
	return proto.CloneOf(m)
}

// describe makes a status of a round's domain and error. Both may be nil.
func (k *Reconciler) describe(d *libvirt.Domain, problem error) *adminv1.Machine {
	r := k.records.now()
	m := &adminv1.Machine{Name: r.Name, Host: k.host.Config.Name, State: states.VMUnknown, Hypervisor: string(k.virt.Kind())}
	m.StartFailed = cannotStart(d, problem) || r.Name == "" && problem != nil
	switch {
	case k.movedAway(d), k.isWriter() && !r.FailedOver && otherNode(problem) != "":
		return m
	case d != nil:
		m.State, m.Agent, m.Disks = string(d.State), d.HasAgent(), k.disks(d.Live)
		k.noteObstacle(m, d)
		startDue := r.Start && r.Stopping == 0 && d.State == libvirt.Off
		if r.Start && r.Stopping == d.Run {
			m.State = states.VMStopping
		} else if d.Starting || startDue {
			m.State = states.VMStarting
		}
		if errors.Is(problem, errHeld) {
			m.State, m.Critical = vm.Held, true
		} else if err := cmp.Or(k.halfMerged(d), k.checkDisks(d)); err != nil {
			problem, m.Critical = err, true
		} else if err := k.missingState(d); err != nil {
			problem, m.Critical = errors.Join(err, problem), true
		} else if d.State == libvirt.Stalled && problem == nil {
			problem = trouble(d.Name, "the VM resumes automatically when its disks accept writes again", "the guest is paused because of an I/O error")
		}
	case errors.Is(problem, errMoving):
		m.State = states.VMMoving
	case otherNode(problem) != "": // qm migrate refuses a fenced VM
		m.State, m.Critical = states.VMMissing, k.isWriter()
		problem = trouble(r.Name, fmt.Sprintf("if this node has the VM's disks, run on it: mv /etc/pve/nodes/%s/qemu-server/%s.conf /etc/pve/qemu-server/", otherNode(problem), r.Name),
			"the VM is on node %s, but a failback needs it on %s", otherNode(problem), m.Host)
	case errors.Is(problem, redoubt.ErrNotFound):
		m.State, m.Critical = states.VMMissing, k.isWriter()
		restore := k.virt.Kind().Choose("pass the output of `redoubt vm definition` to virsh define", "save the output of `redoubt vm definition` as /etc/pve/qemu-server/"+r.Name+".conf")
		problem = trouble(r.Name, "to restore the VM, "+restore+"; if it was removed on purpose, run redoubt group remove "+string(k.id),
			"%s on %s no longer has this VM", k.virt.Kind().Choose("libvirt", "Proxmox"), m.Host)
	}
	if problem != nil {
		m.Problem, m.Hint = redoubt.Clip(strings.ReplaceAll(problem.Error(), "\n", "; "), 1000), redoubt.Hint(problem)
		m.ProblemKind = kindOf(problem)
	}
	return m
}

// kindOf returns the Machine.ProblemKind of an error.
func kindOf(problem error) string {
	switch {
	case errors.Is(problem, errHalfMerged):
		return vm.ProblemHalfMerged
	case errors.Is(problem, errStaleOverlays):
		return vm.ProblemStaleOverlays
	}
	return vm.ProblemOther
}

func trouble(machine, hint, format string, v ...any) error {
	return &redoubt.Error{Op: "VM", Object: machine, Err: fmt.Errorf(format, v...), Hint: hint}
}

// unnamed says why no domain is in the reconciler's care.
func (k *Reconciler) unnamed() error {
	if v, ok := k.group.Volume(vm.DefinitionDisk); ok && vm.Blank(vm.OnVolume(v)) && k.isWriter() {
		return trouble("of group "+string(k.id), "if `redoubt vm protect` or `redoubt vm release` was interrupted, run it again", "%w", errMoving)
	}
	return trouble("of group "+string(k.id), "run `redoubt vm protect` on the VM's host once the group's disks are writable there",
		"host %s has no record of this VM, so it does not stop or start the VM, or copy its definition", k.host.Config.Name)
}

// checkDisks returns an error if the VM writes, now or after its next start, to a disk that is
// not replicated, or if another domain writes to its disks.
func (k *Reconciler) checkDisks(d *libvirt.Domain) error {
	if k.group.Captured() {
		return k.checkCapturedDisks(d)
	}
	const back = "run `redoubt vm definition` to print the VM's definition with its protected disks; they lack whatever the VM has written to the other disks"
	switch {
	case k.clone != "":
		return trouble(d.Name, "turn off "+k.clone+", and give it its own disks (virsh edit) or undefine it", "VM %s uses the same disks, and two writers would corrupt them", k.clone)
	case !k.uses(d.Live) && d.State != libvirt.Off:
		return trouble(d.Name, back, "the VM is running on disks other than those of group %s", k.id)
	case !k.uses(d.Config):
		return trouble(d.Name, back, "the VM would next start on disks other than those of group %s", k.id)
	}
	for _, disk := range d.Disks() {
		if _, ours := k.nameOf(disk); ours && !libvirt.IsPlain(disk) {
			return trouble(d.Name, "undo that change with virsh edit, or copy the disk to an ordinary image with virsh blockcopy and protect that",
				"disk %s has a slice, encryption or a format other than raw, so the guest would see other data after a failover", disk.Target.Dev)
		}
	}
	for _, disk := range slices.Concat(k.disks(d.Live), k.disks(d.Config)) {
		if disk.Missed {
			return trouble(d.Name, k.protectHint(d, disk.Target), "disk %s is not protected", disk.Target)
		}
		if disk.Disk != "" && !slices.Contains(k.exports(d.Config), disk.Disk) {
			return errUndefinedDisk(d, disk.Target)
		}
	}
	return nil
}

func errUndefinedDisk(d *libvirt.Domain, target string) error {
	return trouble(d.Name, "add the disk to the definition with virsh edit, or remove it with virsh detach-disk --live", "disk %s is attached to the running VM but missing from its definition, so a failover would start the VM without it", target)
}

// protectHint says how the unprotected disk at a target becomes protected.
func (k *Reconciler) protectHint(d *libvirt.Domain, target string) string {
	at := "on " + k.host.Config.Name
	overlay := libvirt.IsOverlay(libvirt.DiskAt(d.Live, target), k.socket) || libvirt.IsOverlay(libvirt.DiskAt(d.Config, target), k.socket)
	switch {
	case !overlay:
		return at + ", run redoubt vm protect " + d.Name
	case !k.isWriter():
		return "the disk is a snapshot overlay; do not merge it while the group is failed over"
	}
	return fmt.Sprintf("the disk is a snapshot overlay; unless it is an old one that was merged before, merge it %s while the VM is running: virsh blockcommit %s %s --active --pivot", at, d.Name, target)
}

// disks returns those that a domain can write to.
func (k *Reconciler) disks(d *libvirtxml.Domain) (out []*adminv1.MachineDisk) {
	excluded := k.records.now().Exclusions
	for _, disk := range d.Devices.Disks {
		if name, ours := k.nameOf(disk); ours || libvirt.Writable(disk) {
			out = append(out, &adminv1.MachineDisk{Target: disk.Target.Dev, Disk: name, Missed: !ours && !excluded.Covers(disk)})
		}
	}
	return out
}

// nameOf returns the name that a disk of the domain has in the group.
func (k *Reconciler) nameOf(disk libvirtxml.DomainDisk) (name string, ok bool) {
	if !k.group.Captured() && libvirt.IsExport(disk.Source, k.socket) {
		return disk.Source.Network.Name, true
	}
	if _, ok := k.group.Volume(disk.Target.Dev); ok && k.group.Captured() && libvirt.Writable(disk) {
		return disk.Target.Dev, true
	}
	return "", false
}

// uses reports whether the group's own domain has disks of the group.
func (k *Reconciler) uses(d *libvirtxml.Domain) bool {
	return k.group.Captured() || len(k.exports(d)) > 0
}

// exports names the group's disks that a domain has, be it below the overlay of a snapshot.
func (k *Reconciler) exports(d *libvirtxml.Domain) (names []string) {
	for _, disk := range d.Devices.Disks {
		for _, layer := range libvirt.Layers(disk) {
			if libvirt.IsExport(layer, k.socket) {
				names = append(names, layer.Network.Name)
			}
		}
	}
	return names
}

package vcenter

import (
	"fmt"
	"slices"
	"strings"
)

// A Matcher finds the VMs on which servers run.
type Matcher struct {
	byUUID map[string][]VM
}

// NewMatcher indexes an inventory. It leaves out templates, which cannot run.
func NewMatcher(vms []VM) Matcher {
	m := Matcher{byUUID: make(map[string][]VM, len(vms))}
	for _, vm := range vms {
		if !vm.Template && vm.BIOSUUID != "" {
			m.byUUID[vm.BIOSUUID] = append(m.byUUID[vm.BIOSUUID], vm)
		}
	}
	return m
}

// Match returns the VM of the server with the given identity ("uuid:…") and MAC addresses. It fails
// with ErrNoVM if no VM has that UUID in either byte order. It fails with ErrAmbiguous if several do,
// or if the only one shares no MAC address with the server.
func (m Matcher) Match(identity string, macs []string) (VM, error) {
	const op = "find the server's VM in vCenter"
	var found []VM
	if uuid, ok := strings.CutPrefix(strings.ToLower(identity), "uuid:"); ok {
		for _, form := range UUIDForms(uuid) {
			found = append(found, m.byUUID[form]...)
		}
	}
	switch len(found) {
	case 0:
		f := Failure{ErrNoVM, "no VM has the identity " + identity, "if the server is a VMware guest, check that the vCenter user may see its VM"}
		return VM{}, f.during(op, "")
	case 1:
	default:
		var paths []string
		for _, vm := range found {
			paths = append(paths, vm.Path())
		}
		return VM{}, Duplicates("BIOS", found[0].BIOSUUID, paths).during(op, "")
	}
	vm := found[0]
	if !slices.ContainsFunc(macs, func(mac string) bool { return slices.Contains(vm.MACs, strings.ToLower(mac)) }) {
		f := Failure{ErrAmbiguous, fmt.Sprintf("VM %s has the server's UUID, but none of its MAC addresses", vm.Path()),
			"if that VM is a clone of the server, give it a new BIOS UUID (uuid.bios)"}
		return VM{}, f.during(op, "")
	}
	return vm, nil
}

// Duplicates returns the failure for several VMs that share a UUID of the given kind.
func Duplicates(kind, uuid string, names []string) *Failure {
	return &Failure{ErrAmbiguous, fmt.Sprintf("%d VMs have the same %s UUID %s: %s", len(names), kind, uuid, strings.Join(names, ", ")),
		"give the copies new UUIDs (uuid.bios and vc.uuid), or remove them from the inventory"}
}

// UUIDForms returns a UUID and, if it differs, the same UUID with the bytes of its first three fields
// reversed. A guest sees one or the other, depending on the VM's hardware version.
func UUIDForms(uuid string) []string {
	if len(uuid) != 36 {
		return []string{uuid}
	}
	swapped := uuid[6:8] + uuid[4:6] + uuid[2:4] + uuid[:2] + "-" + uuid[11:13] + uuid[9:11] + "-" + uuid[16:18] + uuid[14:16] + uuid[18:]
	return slices.Compact([]string{uuid, swapped})
}

// Package hypervisor puts libvirt and Proxmox VE behind one interface.
package hypervisor

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// Hypervisor runs the VMs of this computer. libvirt.Conn documents the methods and their errors.
// The name of a Proxmox VM is its VMID. What only one hypervisor can do is reached by a type
// assertion to *libvirt.Conn or *proxmox.Conn.
type Hypervisor interface {
	Kind() vm.Kind
	Present() bool

	Inspect(ctx context.Context, name string) (*libvirt.Domain, error)
	InspectAll(ctx context.Context) ([]*libvirt.Domain, error)
	Find(ctx context.Context, id uuid.UUID) (*libvirt.Domain, error)
	Runs(ctx context.Context) (map[uuid.UUID]int32, error)
	State(ctx context.Context, name string) (libvirt.State, error)

	Start(ctx context.Context, name string) error
	AskShutdown(ctx context.Context, name string) error
	Destroy(ctx context.Context, name string) error
	Resume(ctx context.Context, name string) error
	DropSave(ctx context.Context, name string) error
	Undefine(ctx context.Context, name string) error

	PauseAtPowerOff(ctx context.Context, name string, ready func()) (bool, error)
	AskPowerOff(ctx context.Context, d *libvirt.Domain) error
	RestorePowerOff(ctx context.Context, name string, resume bool) error

	Agent(ctx context.Context, name, command string, arguments, result any) error
	Freeze(ctx context.Context, name string) (int32, error)
	Thaw(ctx context.Context, name string) (int32, error)
	GuestInterfaces(ctx context.Context, name string) ([]libvirt.GuestInterface, error)
	Addresses(ctx context.Context, name string) ([]string, error)
	Written(ctx context.Context, name string) (int64, error)
	Screen(ctx context.Context, name string) ([]byte, error)

	PathOf(ctx context.Context, s *libvirtxml.DomainDiskSource) (string, error)
	HasInterface(ctx context.Context, name string) bool
}

// Open returns the hypervisor that the configuration key "hypervisor" names. If kind is empty, that is
// Proxmox on a computer that has qm and no sign of libvirt. Open does not connect.
func Open(kind, libvirtSocket string) Hypervisor {
	if kind == string(vm.Proxmox) || kind == "" && libvirtSocket == "" && onlyProxmox() {
		return proxmox.New("")
	}
	return libvirt.New(libvirtSocket)
}

func onlyProxmox() bool {
	_, err := os.Stat("/etc/libvirt/qemu.conf")
	return errors.Is(err, fs.ErrNotExist) && proxmox.Installed()
}

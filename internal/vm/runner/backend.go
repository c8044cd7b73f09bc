package runner

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// A backend implements the operations that differ between hypervisors. The caller holds the machine's lock.
type backend interface {
	// fit says what this host lacks. def has no files.
	fit(ctx context.Context, o Order, def *vm.Definition, nvramSize int) (Fit, error)
	// define creates or replaces the VM, which is off. It saves the record before the VM exists.
	define(ctx context.Context, m *machine, def *vm.Definition) error
	// undefine removes the VM, which is off.
	undefine(ctx context.Context, m *machine) error
	// publish tells the hypervisor where the disks are served, and unpublish reverses that.
	publish(m *machine) error
	unpublish(m *machine) error
	// started is called once for each new QEMU process.
	started(ctx context.Context, m *machine) error
	// crashed reports whether a VM is off because its QEMU has died.
	crashed(m *machine, d *libvirt.Domain) bool
	// state returns what the guest has changed outside its disks.
	state(m *machine) (vm.State, error)
	// unprotectedDisk finds a disk whose writes, now or after the next start, do not go to its export.
	unprotectedDisk(m *machine, d *libvirt.Domain) Finding
	// startNetwork starts the network of a test unless it is there. subnet is the mapping's test.subnet.
	startNetwork(ctx context.Context, name, subnet string) error
	endNetwork(ctx context.Context, name string) error
}

type libvirtBackend struct {
	r    *Runner
	conn *libvirt.Conn
}

func (l libvirtBackend) undefine(ctx context.Context, m *machine) error {
	return l.conn.Undefine(ctx, m.Domain)
}

// The domain itself names the socket.
func (libvirtBackend) publish(*machine) error   { return nil }
func (libvirtBackend) unpublish(*machine) error { return nil }

func (l libvirtBackend) started(ctx context.Context, m *machine) error {
	return l.conn.KeepConnected(ctx, m.Domain, m.r.socket(m.id))
}

func (libvirtBackend) crashed(_ *machine, d *libvirt.Domain) bool { return d.Crashed }

func (libvirtBackend) state(m *machine) (vm.State, error) { return m.statePaths().Load() }

package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// A backend has the steps that differ between hypervisors. The caller holds the machine's lock.
type backend interface {
	// fit says what this host lacks. def has no files, and nvramSize is -1 if it is unknown.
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

// define lays out the machine's files, and gives libvirt the domain.
func (l libvirtBackend) define(ctx context.Context, m *machine, def *vm.Definition) error {
	b, err := m.r.draft(ctx, m.Order, def, len(def.NVRAM))
	if err != nil {
		return err
	}
	if err := b.refusal(); err != nil {
		return err
	}
	m.Domain, m.UUID, m.DefaultProof, m.LeftOut = b.name, b.uuid, b.defaultProof(), b.LeftOut
	if d, err := l.conn.Inspect(ctx, m.Domain); err == nil && !m.is(d) {
		return errors.New("the VM of an earlier failover is still being removed")
	}
	xml, err := b.xml()
	if err = errors.Join(err, makeDir(m.r.o.Dir), makeDir(b.dir), m.save()); err != nil {
		return err
	}
	// Before the TPM's state is stored by the UUID: libvirt refuses that of another domain.
	if err := l.conn.Define(ctx, xml); err != nil {
		return err
	}
	for name, content := range carriedFiles(def) {
		if len(content) > 0 {
			err = errors.Join(err, vfs.WriteAtomic(vfs.OS, filepath.Join(b.dir, name), content))
		}
	}
	if b.domain.FindElement("devices/tpm") == nil {
		def.TPM = nil
	}
	if _, gone := os.Stat(m.statePaths().NVRAM); m.Started == 0 || gone != nil && len(def.NVRAM) > 0 {
		err = errors.Join(err, m.statePaths().Store(def.State))
	}
	return err
}

func (m *machine) statePaths() vm.StatePaths {
	return vm.StatePaths{NVRAM: filepath.Join(m.r.dir(m.id), nvramFile), TPM: filepath.Join(m.r.o.TPMDir, m.UUID)}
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

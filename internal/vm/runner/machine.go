package runner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	retryStart    = 20 * time.Second // unless the order changes
	retryShutdown = 5 * time.Second  // a guest that boots does not listen yet
	// shutdownEcho is for how long a guest that goes off does so because it was asked to.
	shutdownEcho = 5 * time.Minute
	// hostShutdown is how long a host may take to go down after it has shut down a guest.
	hostShutdown = 10 * time.Minute
)

// machine is one that is placed on this host.
type machine struct {
	r                  *Runner
	virt               hypervisor.Hypervisor
	id, group, network string
	router             router
	left               bool // its network; under Runner.networks

	mu sync.Mutex // held through each call
	record
	broken   error // it is removed, or its record is lost
	hangUp   func()
	process  int32 // libvirt.Domain.Run, as it was last seen
	proved   Proof // in that process
	failure  error // of the last start
	failedAt time.Time
	askedAt  time.Time // to shut down
	offSince time.Time

	addresses addressWatch // of that process
}

func (m *machine) is(d *libvirt.Domain) bool { return strings.Contains(d.XML, m.id) }

// inspect returns the domain; nil if there is none, or another one has its name.
func (m *machine) inspect(ctx context.Context) (*libvirt.Domain, error) {
	if m.Domain == "" {
		return nil, nil
	}
	d, err := m.virt.Inspect(ctx, m.Domain)
	if errors.Is(err, redoubt.ErrNotFound) || err == nil && !m.is(d) {
		return nil, nil
	}
	return d, err
}

func isOff(d *libvirt.Domain) bool { return d == nil || d.State == libvirt.Off }

// runOrder starts the VM unless the order has already been carried out, and reports its state.
func (m *machine) runOrder(ctx context.Context, o Order) (Report, error) {
	changed := o.Start != m.Start || o.Epoch != m.Epoch || !maps.Equal(o.Mapping, m.Mapping)
	if changed || m.r.o.Now().Sub(m.failedAt) > retryStart {
		m.failure = nil
	}
	moved := o.Epoch != m.Epoch && m.Started != 0
	m.Order = o
	if moved { // The next order would also tell a restarted daemon where the disks are, but later.
		m.r.complain(ctx, "cannot record which node serves the disks of a VM", m.save())
	}
	d, err := m.inspect(ctx)
	switch {
	case err != nil || m.Started >= o.Start:
	case isOff(d):
		if m.failure == nil {
			m.failure = m.start(ctx, d)
			m.failedAt = m.r.o.Now()
		}
		if m.failure != nil {
			return m.report(Failed, m.failure), nil
		}
		d, err = m.inspect(ctx)
	case m.r.o.Now().Sub(m.askedAt) > shutdownEcho:
		m.Started = o.Start
		err = m.save()
	}
	if err != nil {
		return Report{}, err
	}
	r, err := m.observe(ctx, d)
	r.UnprotectedDisk = m.unprotectedDisk(d)
	return r, err
}

func (m *machine) start(ctx context.Context, d *libvirt.Domain) (err error) {
	// A new mapping waits while the domain has disks that defining it again would drop.
	remap := !maps.Equal(m.Mapping, m.Defined) && m.unprotectedDisk(d) == (Finding{})
	if d == nil || m.Started == 0 || remap {
		def, err := m.fetch(ctx)
		if err != nil {
			return err
		}
		if err := m.r.backend.define(ctx, m, def); err != nil {
			return err
		}
		m.Defined = m.Mapping
		if d, err = m.virt.Inspect(ctx, m.Domain); err != nil {
			return err
		}
	}
	if m.network != "" && len(d.Config.Devices.Interfaces) > 0 {
		if err := m.joinNetwork(ctx); err != nil {
			return err
		}
	}
	if err := m.serveDisks(); err != nil {
		return err
	}
	if err := m.virt.Start(ctx, m.Domain); err != nil {
		return err
	}
	m.Started, m.Boot, m.process = m.Start, m.r.o.Boot, 0
	return m.save()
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

func (m *machine) serveDisks() error { return cmp.Or(m.listen(), m.r.backend.publish(m)) }

func (m *machine) observe(ctx context.Context, d *libvirt.Domain) (Report, error) {
	if isOff(d) {
		m.process = 0
		if m.crashed(d) {
			return m.report(Crashed, errors.New("QEMU has crashed, or the runner was restarted")), nil
		}
		if m.offSince = cmp.Or(m.offSince, m.r.o.Now()); m.r.o.Now().Sub(m.offSince) < hostShutdown {
			return m.report(Off, nil), nil
		}
		return m.report(Off, nil), m.runsIn("")
	}
	m.offSince = time.Time{}
	if d.Run != m.process {
		if err := errors.Join(m.listen(), m.runsIn(m.r.o.Boot), m.r.backend.started(ctx, m)); err != nil {
			return Report{}, err
		}
		m.process, m.proved, m.addresses = d.Run, "", addressWatch{}
	}
	switch {
	case d.State == libvirt.Stalled:
		return m.report(Paused, errors.New("the VM is paused until its disks are available again")), m.virt.Resume(ctx, m.Domain)
	case d.State == libvirt.Paused:
		return m.report(Paused, nil), nil
	}
	return m.observeBoot(ctx, d.HasAgent()), nil
}

// observeBoot reports on a running machine. One that has been ready stays so while its QEMU runs.
func (m *machine) observeBoot(ctx context.Context, agent bool) Report {
	var missing error
	guest, failed := m.lastReport(), false
	absent := m.missingAddresses(ctx, guest, agent)
	switch m.proof() {
	case m.proved:
	case reportProof:
		// One new address is enough, because another may belong to a card that is not connected here.
		if failed, missing = judgeBoot(guest); missing == nil && len(absent) > 0 && len(absent) == len(m.NewAddresses) {
			missing = errNoNewAddress(absent)
		}
	default:
		if missing = m.prove(ctx, agent); missing == nil {
			missing = m.awaitAddresses(absent)
		}
	}
	state := Booting
	if missing == nil {
		state, m.proved = Ready, m.proof()
	}
	r := m.report(state, missing)
	r.Guest, r.BootFailed, r.MissingAddresses = guest, failed, absent
	return r
}

// crashed reports whether a machine that is off was not meant to be. d may be nil.
func (m *machine) crashed(d *libvirt.Domain) bool {
	hostRestarted := m.Boot != "" && m.Boot != m.r.o.Boot
	return hostRestarted || d != nil && m.r.backend.crashed(m, d)
}

func (m *machine) runsIn(boot string) error {
	if m.Boot == boot {
		return nil
	}
	m.Boot = boot
	return m.save()
}

func (m *machine) report(s State, problem error) Report {
	r := Report{State: s, Domain: m.Domain, Proof: m.proof(), LeftOut: m.LeftOut, HasAddressRules: m.Defined.AddressRules(m.Test != "") != nil}
	if problem != nil {
		r.Problem = vm.Printable(errtext.WithHint(problem))
	}
	return r
}

// shutdown asks the guest to shut down, and reports whether it has.
func (m *machine) shutdown(ctx context.Context) (off bool, _ error) {
	d, err := m.inspect(ctx)
	if err != nil || isOff(d) {
		return err == nil, err
	}
	if now := m.r.o.Now(); now.Sub(m.askedAt) > retryShutdown {
		m.askedAt = now
		_ = m.virt.AskShutdown(ctx, m.Domain) // a guest that obeys may not answer any more
	}
	return false, nil
}

func (m *machine) collect(context.Context) (vm.State, error) {
	if m.Started == 0 {
		return vm.State{}, nil
	}
	return m.r.backend.state(m)
}

func (m *machine) screenshot(ctx context.Context) ([]byte, error) {
	if d, err := m.inspect(ctx); err != nil {
		return nil, err
	} else if isOff(d) || len(d.Live.Devices.Videos) == 0 {
		return nil, &redoubt.Error{Op: "take a screenshot of", Object: m.group, Err: redoubt.NewRemoteError("the VM is off, or has no screen", redoubt.ErrState),
			Hint: "a screenshot needs a running VM with a video device"}
	}
	dump, err := m.virt.Screen(ctx, m.Domain)
	if err != nil {
		return nil, &redoubt.Error{Op: "take a screenshot of", Object: m.Domain, Err: err}
	}
	return asPNG(dump)
}

// remove destroys the machine and all that was made for it.
func (m *machine) remove(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.broken = redoubt.ErrClosed
	d, err := m.inspect(ctx)
	if d != nil {
		if err = m.virt.Destroy(ctx, m.Domain); err == nil {
			err = m.r.backend.undefine(ctx, m)
		}
	}
	if m.hangUp != nil {
		m.hangUp()
	}
	if err == nil {
		err = errors.Join(m.r.backend.unpublish(m), m.leaveNetwork(ctx))
	}
	if err == nil {
		err = os.RemoveAll(m.r.dir(m.id))
	}
	if err == nil {
		m.r.machines.Delete(m.id)
	}
	return err
}

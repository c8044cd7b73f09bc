package runner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

const (
	firstVMID     = 100
	lastVMID      = 999_999_999
	firstTestVMID = "9000"
	// spareVMIDs is added to an ID that is taken. The next one is probably that of another protected VM.
	spareVMIDs = 10_000

	createTimeout = 5 * time.Minute
)

// proxmoxBackend runs machines as VMs of the Proxmox node that this host is. A record's Domain is the VM's ID.
type proxmoxBackend struct {
	r         *Runner
	conn      *proxmox.Conn
	volumes   string // volumeDir, except in tests
	storageMu sync.Mutex
	reserved  sync.Map // the IDs of VMs that are being created
}

func (p *proxmoxBackend) fit(ctx context.Context, o Order, def *vm.Definition, _ int) (Fit, error) {
	b, err := p.draft(ctx, o, def)
	if err != nil {
		return Fit{}, err
	}
	return b.Fit, nil
}

// draft builds the configuration for an order, and checks that this node can run it.
func (p *proxmoxBackend) draft(ctx context.Context, o Order, def *vm.Definition) (*qmBuilder, error) {
	b := &qmBuilder{Order: o, def: def, dir: p.r.dir(o.ID), alive: p.aliveSocket(o.ID)}
	if err := b.build(); err != nil || len(b.config) == 0 {
		return b, err
	}
	if os.Geteuid() != 0 {
		b.lack("redoubtd must run as root to start VMs on Proxmox: add this node as a runner, with a token from redoubt token create --role runner")
		return b, nil
	}
	if err := p.conn.Check(ctx); err != nil {
		return nil, err
	}
	if err := p.addStorage(ctx); err != nil {
		b.lack("%s", errtext.WithHint(err))
	}
	if _, err := os.Stat(efiTemplate); err != nil && b.volumes[efiDrive].File != "" {
		b.lack("the runner has no UEFI firmware: install pve-edk2-firmware")
	}
	if strings.Contains(b.volumes[tpmDrive].File, ",") {
		b.lack("swtpm cannot keep the TPM's state under %s: choose a data directory without a comma in its path", p.r.o.Dir)
	}
	for _, n := range b.needs {
		if n.kind == "bridge" {
			b.fitBridge(n, "/sys/class/net")
		} else if _, err := os.Stat(n.name); err != nil {
			b.lack("the runner has no file %s: install it, or run %s", n.name, mapCommand(n.key, "PATH"))
		}
	}
	p.checkPlatform(ctx, b)
	return b, p.checkGuests(ctx, b)
}

// checkPlatform notes a missing KVM, machine type or CPU model, and too few CPUs.
func (p *proxmoxBackend) checkPlatform(ctx context.Context, b *qmBuilder) {
	if _, err := os.Stat("/dev/kvm"); err != nil && b.get("kvm") != "0" {
		b.lack("the runner has no KVM: enable it, or switch to slow emulation with %s", mapCommand("type", "qemu"))
	}
	if b.cpus() > runtime.NumCPU() {
		b.lack("the VM has %d CPUs, and the runner allows only %d: give it fewer with %s", b.cpus(), runtime.NumCPU(), mapCommand("cpus", strconv.Itoa(runtime.NumCPU())))
	}
	lacks := func(option, name string) bool { // If QEMU cannot be asked, the start will say why.
		list, err := p.conn.Run(ctx, "kvm", option, "help")
		return err == nil && !slices.Contains(strings.Fields(string(list)), name)
	}
	if machine, _, _ := strings.Cut(b.get("machine"), "+"); strings.HasPrefix(machine, "pc-") && lacks("-machine", machine) {
		b.lack("the runner has no machine type %s: upgrade it, or choose another with %s", machine, mapCommand("machine."+b.homeMachine, "TYPE"))
	}
	model, missing := b.get("cpu"), false
	if name, custom := strings.CutPrefix(model, "custom-"); custom {
		models, _ := os.ReadFile("/etc/pve/virtual-guest/cpu-models.conf") // it is optional
		missing = !slices.Contains(strings.Split(string(models), "\n"), "cpu-model: "+name)
	} else if model != "" && model != "host" && !strings.HasPrefix(model, "x86-64-v") { // The last are Proxmox's own.
		missing = lacks("-cpu", model)
	}
	if missing {
		b.lack("the runner has no CPU model %s: choose another with %s", model, mapCommand("cpu."+b.homeCPU, "host"))
	}
}

// checkGuests notes if other VMs have the memory or the ID that this one needs.
func (p *proxmoxBackend) checkGuests(ctx context.Context, b *qmBuilder) error {
	guests, err := p.conn.Guests()
	var host syscall.Sysinfo_t
	if err = errors.Join(err, syscall.Sysinfo(&host)); err != nil {
		return err
	}
	total := int64(host.Totalram) * int64(host.Unit)
	b.Needs, b.Free = b.memory(), total
	for _, g := range guests {
		if run, _ := p.conn.Process(g.ID); run >= 0 {
			c, _ := p.conn.Config(g.ID) // it may be gone
			b.Free -= memoryOf(new(Fit).filterSetting("memory", c["memory"]))
		}
		if g.ID == b.fixedID() {
			if d, err := p.conn.Inspect(ctx, g.ID); err != nil || !p.r.createdFor(b.Group, d) {
				b.lack("another guest of the runner's cluster has the ID %s: choose another with %s --group %s", g.ID, mapCommand("vmid", "ID"), b.Group)
			}
		}
	}
	b.checkMemory(total, b.Test != "")
	return nil
}

// fixedID returns the ID that the mapping demands, if any.
func (b *qmBuilder) fixedID() string {
	if b.Test != "" {
		return ""
	}
	return b.Mapping["vmid"]
}

// reserveID returns a free ID, which the caller must delete from reserved. It prefers earlier,
// the ID that the machine has had, which may be empty.
func (p *proxmoxBackend) reserveID(b *qmBuilder, earlier string) (string, error) {
	guests, err := p.conn.Guests()
	if err != nil {
		return "", err
	}
	reserve := func(id string) bool {
		if slices.ContainsFunc(guests, func(g proxmox.Guest) bool { return g.ID == id }) {
			return false
		}
		_, taken := p.reserved.LoadOrStore(id, nil)
		return !taken
	}
	if id := b.fixedID(); id != "" {
		if !reserve(id) {
			return "", &redoubt.Error{Op: "create the VM with the ID", Object: id, Err: redoubt.ErrExists, Hint: "choose a free ID with " + mapCommand("vmid", "ID") + " --group " + b.Group}
		}
		return id, nil
	}
	if earlier != "" && reserve(earlier) {
		return earlier, nil
	}
	n, step := spareVMIDs, 1
	if b.Test != "" {
		n, _ = strconv.Atoi(cmp.Or(b.Mapping["test.vmid"], firstTestVMID))
	} else if b.def.Kind == vm.Proxmox {
		n, _ = strconv.Atoi(b.def.Name)
		step = spareVMIDs
	}
	for ; ; n += step {
		if n < firstVMID || n > lastVMID {
			n, step = spareVMIDs, 1
		}
		if id := strconv.Itoa(n); reserve(id) {
			return id, nil
		}
	}
}

func (p *proxmoxBackend) define(ctx context.Context, m *machine, def *vm.Definition) error {
	b, err := p.draft(ctx, m.Order, def)
	if err == nil {
		err = b.refusal()
	}
	if err == nil {
		err = cmp.Or(makeDir(m.r.o.Dir), makeDir(b.dir), m.save())
	}
	if err == nil {
		err = cmp.Or(storeFiles(m, def, b.volumes), m.listen())
	}
	if err == nil {
		err = readSizes(ctx, m.r.socket(m.id), b.volumes)
	}
	if err != nil {
		return err
	}
	if old, err := m.inspect(ctx); err != nil {
		return err
	} else if old != nil {
		if err := p.undefine(ctx, m); err != nil {
			return err
		}
	}
	m.Volumes, m.DefaultProof, m.LeftOut = b.volumes, b.defaultProof(), b.LeftOut
	for attempt := 1; ; attempt++ {
		id, err := p.reserveID(b, m.Domain)
		if err != nil {
			return err
		}
		err = p.create(ctx, m, b, id)
		p.reserved.Delete(id)
		if err == nil || attempt == 3 || !p.takenByAnother(ctx, m) {
			return err
		}
	}
}

func (p *proxmoxBackend) create(ctx context.Context, m *machine, b *qmBuilder, id string) error {
	m.Domain = id
	if err := cmp.Or(m.save(), p.unpublish(m), p.publish(m)); err != nil {
		return err
	}
	// An interrupted qm would leave a locked, empty VM, which cannot be told from those of others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
	defer cancel()
	_, err := p.conn.Run(ctx, "qm", b.createArguments(id)...)
	return err
}

// takenByAnother reports whether another guest of the cluster has got the machine's ID first.
func (p *proxmoxBackend) takenByAnother(ctx context.Context, m *machine) bool {
	guests, _ := p.conn.Guests() // the caller has an error to report anyway
	d, err := m.inspect(ctx)
	return err == nil && d == nil && slices.ContainsFunc(guests, func(g proxmox.Guest) bool { return g.ID == m.Domain })
}

// undefine destroys the VM. That would also delete any disk that an administrator has given it, so
// such a VM only loses what is ours, and then counts as the administrator's.
func (p *proxmoxBackend) undefine(ctx context.Context, m *machine) error {
	c, err := p.conn.Config(m.Domain)
	if err != nil {
		return err
	}
	ours, foreign := redoubtKeys(c, m.id)
	if !foreign {
		return p.conn.Undefine(ctx, m.Domain)
	}
	if _, err := p.conn.Run(ctx, "qm", "set", m.Domain, "--delete", strings.Join(ours, ","), "--force", "1"); err != nil {
		return err
	}
	p.r.o.Logger.Warn("a VM was kept without its protected disks, because it has other disks too", "vm", m.Domain, "hint", "when you no longer need those disks, run qm destroy "+m.Domain)
	return nil
}

// redoubtKeys returns the keys that tie a VM to its order or to a network, and whether the VM owns a
// volume on another storage.
func redoubtKeys(c proxmox.Config, orderID string) (keys []string, foreign bool) {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		if strings.Contains(c[key], orderID) || strings.HasPrefix(key, "net") {
			keys = append(keys, key)
		} else if isDrive(key) && !strings.Contains(c[key], "media=cdrom") {
			foreign = true
		}
	}
	return keys, foreign
}

// QEMU reconnects by the options that the plug-in gives it.
func (*proxmoxBackend) started(context.Context, *machine) error { return nil }

// aliveSocket is a socket on which the VM's QEMU listens, but which has no device. Its name in the
// configuration also shows whose VM it is, even if the disks have been moved to another storage.
func (p *proxmoxBackend) aliveSocket(id string) string {
	return filepath.Join(p.r.o.RunDir, "vm@"+id+".alive")
}

// crashed relies on QEMU, which removes its sockets at an orderly exit. Proxmox does not record why a VM is off.
func (p *proxmoxBackend) crashed(m *machine, _ *libvirt.Domain) bool {
	_, err := os.Lstat(p.aliveSocket(m.id))
	return err == nil
}

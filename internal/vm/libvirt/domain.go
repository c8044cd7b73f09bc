package libvirt

import (
	"context"
	"errors"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// State is what a domain does.
type State string

// All but Off have a QEMU process.
const (
	Off     State = "off"
	Running State = "running"
	Paused  State = "paused"  // by its administrator, its guest or libvirt
	Stalled State = "stalled" // paused by an I/O error, which the guest has not seen
)

// Domain is a domain at one moment. Package proxmox describes its VMs with it too.
type Domain struct {
	Kind       vm.Kind
	Name       string
	State      State
	Run        int32 // libvirt's ID, another at each start; -1 while it is off
	Starting   bool  // it is Paused only because libvirt is still setting QEMU up
	Migrating  bool  // it is Paused because it is migrating to or from this host
	ShutDown   bool  // it is off because its guest shut down; libvirt forgets that when it restarts
	Destroyed  bool  // the same, because its plug was pulled through libvirt
	Migrated   bool  // the same, because it has migrated to another host
	Crashed    bool  // the same, because its QEMU has died
	Asleep     bool  // it is Paused because its guest has suspended itself to RAM
	Panicked   bool  // it is Paused because its guest has crashed
	Persistent bool
	Autostart  bool
	Saved      bool // its next start goes on from a managed save

	XML    string             // of its next start, without passwords
	Config *libvirtxml.Domain // the same, parsed
	Live   *libvirtxml.Domain // as it runs; while it is off, Config with the disks of its managed save, if it has one
}

// Inspect returns a domain.
func (c *Conn) Inspect(ctx context.Context, name string) (*Domain, error) {
	return fromDomain(ctx, c, "inspect VM", name, inspect)
}

// Find is Inspect by UUID, which a domain keeps when it is renamed.
func (c *Conn) Find(ctx context.Context, id uuid.UUID) (out *Domain, err error) {
	err = c.Session(ctx, "inspect VM", id, func(s *Session) (err error) {
		out, err = inspect(s.l, s.d)
		return err
	})
	return out, err
}

func inspect(l *golibvirt.Libvirt, d golibvirt.Domain) (_ *Domain, err error) {
	out := &Domain{Name: d.Name, Run: d.ID}
	state, reason, err := l.DomainGetState(d, 0)
	if err != nil {
		return nil, err
	}
	out.Starting = state == int32(golibvirt.DomainPaused) && reason == int32(golibvirt.DomainPausedStartingUp)
	switch golibvirt.DomainPausedReason(reason) {
	case golibvirt.DomainPausedMigration, golibvirt.DomainPausedPostcopy, golibvirt.DomainPausedPostcopyFailed:
		out.Migrating = state == int32(golibvirt.DomainPaused)
	}
	out.Asleep = state == int32(golibvirt.DomainPmsuspended)
	out.Panicked = state == int32(golibvirt.DomainCrashed)
	if out.State = nameState(state, reason); out.State == Off {
		why := golibvirt.DomainShutoffReason(reason)
		out.ShutDown, out.Destroyed = why == golibvirt.DomainShutoffShutdown, why == golibvirt.DomainShutoffDestroyed
		out.Migrated, out.Crashed = why == golibvirt.DomainShutoffMigrated, why == golibvirt.DomainShutoffCrashed
	}
	persistent, err := l.DomainIsPersistent(d)
	if err != nil {
		return nil, err
	}
	autostart, err := l.DomainGetAutostart(d)
	if err != nil {
		return nil, err
	}
	saved, err := l.DomainHasManagedSaveImage(d, 0)
	if err != nil {
		return nil, err
	}
	out.Persistent, out.Autostart, out.Saved = persistent != 0, autostart != 0, saved != 0
	if out.XML, out.Config, err = describe(l, d, golibvirt.DomainXMLInactive); err != nil {
		return nil, err
	}
	if out.Live = out.Config; out.State != Off {
		if _, out.Live, err = describe(l, d, 0); err != nil {
			return nil, err
		}
	} else if out.Saved {
		out.Live = withSavedDisks(l, d, *out.Config)
	}
	return out, nil
}

// withSavedDisks gives a definition the disks with which its managed save resumes. libvirt cannot
// resume from a save that it cannot read, so the definition's own disks count then.
func withSavedDisks(l *golibvirt.Libvirt, d golibvirt.Domain, config libvirtxml.Domain) *libvirtxml.Domain {
	var saved libvirtxml.Domain
	if text, err := l.DomainManagedSaveGetXMLDesc(d, 0); err == nil && saved.Unmarshal(text) == nil && saved.Devices != nil {
		devices := *config.Devices
		devices.Disks, config.Devices = saved.Devices.Disks, &devices
	}
	return &config
}

func describe(l *golibvirt.Libvirt, d golibvirt.Domain, flags golibvirt.DomainXMLFlags) (string, *libvirtxml.Domain, error) {
	text, err := l.DomainGetXMLDesc(d, flags)
	if err != nil {
		return "", nil, err
	}
	parsed, err := Parse(text)
	return text, parsed, err
}

// Parse parses a domain's XML. The result has Devices and OS, even after an error.
func Parse(text string) (*libvirtxml.Domain, error) {
	d := &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{}, OS: &libvirtxml.DomainOS{}}
	return d, d.Unmarshal(text)
}

// State returns what a domain does.
func (c *Conn) State(ctx context.Context, name string) (State, error) {
	return fromDomain(ctx, c, "inspect VM", name, stateOf)
}

func stateOf(l *golibvirt.Libvirt, d golibvirt.Domain) (State, error) {
	state, reason, err := l.DomainGetState(d, 0)
	if err != nil {
		return "", err
	}
	return nameState(state, reason), nil
}

func nameState(state, reason int32) State {
	switch s := golibvirt.DomainState(state); {
	case s == golibvirt.DomainShutoff:
		return Off
	case s == golibvirt.DomainPaused && golibvirt.DomainPausedReason(reason) == golibvirt.DomainPausedIoerror:
		return Stalled
	case s == golibvirt.DomainPaused, s == golibvirt.DomainPmsuspended, s == golibvirt.DomainCrashed:
		return Paused
	}
	return Running
}

// Define makes a persistent domain, or replaces its definition.
func (c *Conn) Define(ctx context.Context, xml string) error {
	return c.call(ctx, "define the VM", "", func(l *golibvirt.Libvirt) error {
		_, err := l.DomainDefineXML(xml)
		return err
	})
}

// Start starts a domain unless it has been started.
func (c *Conn) Start(ctx context.Context, name string) error {
	return c.onDomain(ctx, "start VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		if s, err := stateOf(l, d); s != Off {
			return err
		}
		return l.DomainCreate(d)
	})
}

// Resume lets a paused or stalled domain go on.
func (c *Conn) Resume(ctx context.Context, name string) error {
	return c.onDomain(ctx, "resume VM", name, (*golibvirt.Libvirt).DomainResume)
}

// Destroy pulls a domain's plug. One that is off or gone is no error.
func (c *Conn) Destroy(ctx context.Context, name string) error {
	err := c.onDomain(ctx, "power off VM", name, (*golibvirt.Libvirt).DomainDestroy)
	if errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrState) {
		return nil
	}
	return err
}

// AskShutdown asks the guest to shut down, through its agent or else by the power button.
func (c *Conn) AskShutdown(ctx context.Context, name string) error {
	return c.onDomain(ctx, "shut down VM", name, (*golibvirt.Libvirt).DomainShutdown)
}

// SetAutostart says whether libvirt starts a domain when the host boots.
func (c *Conn) SetAutostart(ctx context.Context, name string, on bool) error {
	return c.onDomain(ctx, "set autostart of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		if on {
			return l.DomainSetAutostart(d, 1)
		}
		return l.DomainSetAutostart(d, 0)
	})
}

// DropSave deletes a domain's managed save, so that its next start is a boot.
func (c *Conn) DropSave(ctx context.Context, name string) error {
	return c.onDomain(ctx, "delete the saved memory of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainManagedSaveRemove(d, 0)
	})
}

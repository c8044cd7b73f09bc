package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// Proxmox is a Proxmox VM, running or off. A program that cuts one must call Hold when it is started
// with HolderFlag, and Guard with GuardFlag. Disks are named by their keys, such as scsi0.
type Proxmox struct {
	vmBase
	conn     *proxmox.Conn
	limit    time.Duration // holdLimit, except in tests
	released time.Time     // when the last cut ended
}

func newProxmox(conn *proxmox.Conn, o Options) *Proxmox {
	p := &Proxmox{conn: conn, limit: holdLimit}
	p.init(o, conn, p)
	return p
}

func (p *Proxmox) newRecord() *record {
	return &record{Proxmox: &proxmoxRecord{Root: p.conn.Root(), Limit: p.limit}}
}

func (p *Proxmox) whyNotEnded(context.Context) error {
	return busyWithJob("its last snapshot has not ended yet, because Proxmox holds the VM's lock or QEMU does not answer")
}

func (p *Proxmox) inspect(ctx context.Context, names []string) (*domain, error) {
	found, err := p.conn.Find(ctx, p.o.UUID)
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil, errNotHere
	} else if err != nil {
		return nil, err
	}
	if found.Starting || found.Migrating {
		return nil, cmp.Or(checkNoOperation(p.conn, found.Name), errChanging)
	}
	d := &domain{name: found.Name, run: found.Run, activity: libvirt.NoJob, disks: selectDisks(found.Live.Devices.Disks, names)}
	if found.State != libvirt.Off {
		return d, nil
	}
	// The rollback of a ZFS volume is not among the writes that the kernel counts.
	config, err := p.conn.Config(d.name)
	sum := sha256.Sum256([]byte(config["parent"] + " " + config["vmgenid"]))
	d.activity, d.generation = libvirt.Inactive, fmt.Sprintf("%x", sum[:4])
	return d, err
}

// checkNoOperation returns ErrBusy during a backup, a snapshot, a migration and the like.
func checkNoOperation(conn *proxmox.Conn, vmid string) error {
	err := conn.Busy(vmid)
	if errors.Is(err, proxmox.ErrLocked) {
		return redoubt.NewRemoteError(err.Error(), err, capture.ErrBusy, capture.ErrOtherJob)
	} else if errors.Is(err, redoubt.ErrNotFound) {
		return errNotHere
	}
	return err
}

// runOf identifies the QEMU process of a running VM.
func runOf(d *domain) string { return fmt.Sprint(sysfs.BootID(), " ", d.run) }

// trustedBitmap returns since.Bitmap if a bitmap of that cut can only have been made by the running
// QEMU, or have migrated to it. One that was loaded with a saved state may have missed a rollback.
func (p *Proxmox) trustedBitmap(d *domain, since cutID) string {
	_, args := p.conn.Process(d.name)
	if migrated := since.Run != "" && slices.Contains(args, "-incoming"); migrated || since.Run == runOf(d) {
		return since.Bitmap
	}
	return ""
}

// Unchanged implements capture.Machine.
func (p *Proxmox) Unchanged(ctx context.Context, since string, disks []string) bool {
	d, err := p.inspect(ctx, disks)
	if err != nil || len(d.disks) != len(disks) || len(p.openCuts()) > 0 || p.conn.Busy(d.name) != nil {
		return false
	}
	if d.activity == libvirt.Inactive {
		return p.unchangedStopped(ctx, d, parseCutID(since))
	}
	cut := p.trustedBitmap(d, parseCutID(since))
	var nodes graph
	err = withTree(ctx, p.conn, d.name, func(_ monitor, g graph) error { nodes = g; return nil })
	return err == nil && !slices.ContainsFunc(disks, func(name string) bool { return !nodes.named(drivePrefix + name).unchangedSince(cut) })
}

// unchangedSince reports whether n has been neither written nor resized since a cut. n may be nil.
func (n *node) unchangedSince(cut string) bool {
	if n == nil || n.tracking(cut) == nil {
		return false
	}
	b := n.tracking(cut)
	_, size := parseBitmapName(b.Name, cut)
	return !b.Busy && b.Count == 0 && size == n.Image.Size
}

// Open implements capture.Machine. Proxmox's QEMU takes no locks on images, so the VM must be fenced.
func (p *Proxmox) Open(ctx context.Context, names []string) (capture.Storage, error) {
	d, err := p.inspectStopped(ctx, nil)
	if err != nil {
		return nil, err
	}
	if fenced, err := p.conn.Fenced(d.name); err != nil || !fenced {
		return nil, cmp.Or[error](err, &redoubt.Error{Op: "write to the disks of VM", Object: d.name, Err: fmt.Errorf("the VM is not locked against starts yet: %w", redoubt.ErrState)})
	}
	return p.vmBase.Open(ctx, names)
}

// Size is like Machine.Size, and also fails if the disk cannot be cut.
func (p *Proxmox) Size(ctx context.Context, name string) (size uint64, err error) {
	d, err := p.inspect(ctx, []string{name})
	if err != nil {
		return 0, err
	}
	k, ok := d.disks[name]
	if !ok {
		return 0, &redoubt.Error{Op: "find disk " + name + " of VM", Object: d.name, Err: redoubt.ErrNotFound}
	}
	if d.activity == libvirt.Inactive {
		return p.stoppedSize(ctx, k)
	}
	err = withTree(ctx, p.conn, d.name, func(_ monitor, nodes graph) error {
		top, err := nodes.drive(d.name, name)
		if err == nil {
			size = top.Image.Size
		}
		return err
	})
	return size, err
}

// CheckSupported refuses an unknown release of Proxmox, a template, and a VM that has an old machine
// version or no SMBIOS UUID. Size examines each disk of a running VM.
func (p *Proxmox) CheckSupported(ctx context.Context) error {
	if err := p.conn.Check(ctx); err != nil {
		return err
	}
	d, err := p.conn.Find(ctx, p.o.UUID)
	if err != nil {
		return err
	}
	config, err := p.conn.Config(d.Name)
	if err != nil {
		return err
	}
	refuse := func(why, hint string) error {
		return &redoubt.Error{Op: "use snapshot capture for VM", Object: d.Name, Err: errors.New(why), Hint: hint}
	}
	switch {
	case config["template"] == "1":
		return refuse("it is a template", "protect its clones instead; their recovery points do not need the template")
	case p.o.UUID == proxmox.Identity(d.Name, ""):
		return refuse("it has no SMBIOS UUID", "give it one with: qm set "+d.Name+" --smbios1 uuid=$(cat /proc/sys/kernel/random/uuid)")
	case hasOldMachine(config):
		return refuse("its machine version is older than 10.0", machineHint(d.Name))
	}
	return nil
}

var (
	machineVersion  = regexp.MustCompile(`(?:pc-i440fx|pc-q35|pc|virt)-(\d+)\.\d`)
	creationVersion = regexp.MustCompile(`creation-qemu=(\d+)\.`)
)

// hasOldMachine reports whether the VM starts with a machine version before 10.0, for which Proxmox
// builds another block graph. A Windows VM that names no version keeps the one that it was created with.
func hasOldMachine(config proxmox.Config) bool {
	version := machineVersion.FindStringSubmatch(config["machine"])
	if version == nil && strings.HasPrefix(config["ostype"], "w") {
		if version = creationVersion.FindStringSubmatch(config["meta"]); version == nil {
			return true
		}
	}
	if version == nil {
		return false
	}
	major, _ := strconv.Atoi(version[1])
	return major < 10
}

func machineHint(vmid string) string {
	return "choose machine version 10.0 or later (qm set " + vmid + " --machine pc-q35-10.0, or pc-i440fx-10.0), then shut the VM down and start it"
}

// Forget removes Redoubt's bitmaps and nodes from the VM.
func (p *Proxmox) Forget(ctx context.Context) error {
	if err := p.endCuts(ctx); err != nil {
		return err
	}
	d, err := p.conn.Find(ctx, p.o.UUID)
	if err == nil && d.State != libvirt.Off {
		err = withTree(ctx, p.conn, d.Name, func(m monitor, nodes graph) error { return transact(m, nodes.removeBitmaps("")) })
	}
	if noQEMU(err) {
		return nil
	}
	return err
}

// ForgetStopped does nothing, because no bitmap is stored.
func (p *Proxmox) ForgetStopped(context.Context) error { return nil }

// TracksWhileOff returns false, because no bitmap is stored.
func (p *Proxmox) TracksWhileOff(context.Context, []string) bool { return false }

// Interference reports nothing. Without locks on the images, only a verification finds other writers.
func (p *Proxmox) Interference(ctx context.Context, _ []string) (capture.Interference, error) {
	if p.stayedOff.Load() {
		d, _ := p.inspect(ctx, nil) // The cuts report an error.
		p.noteActivity(d)
	}
	return capture.Interference{}, nil
}

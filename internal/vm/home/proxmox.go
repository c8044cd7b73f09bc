package home

// A Proxmox VM always has snapshot capture. Its firmware variables are one of its disks. Its TPM
// state is a volume that QEMU does not see, so it is copied into the definition.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

const (
	proxmoxScratchDir = "/var/lib/redoubt-scratch"

	tpmEvery = 30 * time.Second
	tpmHint  = "check the storage of the VM's tpmstate0 with pvesm status"
)

// proxmox returns nil on a libvirt host.
func (k *Reconciler) proxmox() *proxmox.Conn {
	p, _ := k.virt.(*proxmox.Conn)
	return p
}

// busy returns an error while Proxmox has locked the VM for a task, such as a backup.
func (k *Reconciler) busy() error {
	if p := k.proxmox(); p != nil {
		if err := p.Busy(k.records.now().Name); errors.Is(err, proxmox.ErrLocked) {
			return err
		}
	}
	return nil
}

// otherNode returns the Proxmox node that has the VM, if that explains why it was not found here.
func otherNode(findErr error) string {
	node, _ := errors.AsType[proxmox.OtherNodeError](findErr)
	return string(node)
}

// loadCloudInit reads a cloud-init drive that loadMedia cannot, such as a qcow2 or RBD image.
func (k *Reconciler) loadCloudInit(ctx context.Context, d *libvirt.Domain, def *vm.Definition) {
	for i := range def.Media {
		m := &def.Media[i]
		if m.Problem == "" || k.proxmox() == nil {
			continue
		}
		data, err := k.proxmox().LoadCloudInit(ctx, d, m.Target)
		if err != nil {
			data, m.Problem = lastCopy(*m, k.read), err.Error()
		}
		if len(data) > 0 && len(data) <= def.MediaRoom() {
			m.Data, m.Size, m.Problem = data, len(data), ""
		}
	}
}

// tpmCopy is the TPM state of a Proxmox VM, as it was last read.
type tpmCopy struct {
	state  []byte
	serial int   // counts the changes of state
	err    error // of the last read, which has then left state as it was

	at  time.Time // of the last read; zero if there was none
	run int32     // of the VM at that time
	job uint64    // the planned failover at that time, or 0
}

// refresh calls read if the copy may be out of date. During a planned failover it returns the error
// of the last read, because the other site would get an old state.
func (c *tpmCopy) refresh(now time.Time, run int32, job uint64, busy bool, read func() ([]byte, error)) error {
	changed := run != c.run || job != c.job || now.Sub(c.at) >= tpmEvery
	// Proxmox may want to deactivate or delete the volume while it has locked the VM.
	if c.at.IsZero() || changed && (!busy || job != 0) {
		state, err := read()
		if c.at, c.run, c.job, c.err = now, run, job, nil; err != nil {
			c.err = fmt.Errorf("cannot read the VM's TPM state: %w", err)
		} else if !bytes.Equal(state, c.state) {
			c.state, c.serial = state, c.serial+1
		}
	}
	if job == 0 {
		return nil
	}
	return c.err
}

// refreshTPM updates k.tpm. The caller holds turn.
func (k *Reconciler) refreshTPM(ctx context.Context, d *libvirt.Domain) error {
	p, now := k.proxmox(), k.host.Now()
	if p == nil {
		return nil
	}
	job, _ := k.departure.UnderWay(now)
	if err := k.tpm.refresh(now, d.Run, job, k.busy() != nil, func() ([]byte, error) { return p.LoadTPM(ctx, d) }); err != nil {
		return trouble(d.Name, tpmHint, "%w", err)
	}
	return nil
}

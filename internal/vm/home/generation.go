package home

// A Windows domain controller learns from a new generation ID that its disks have gone back in time.
// A rollback or a failback can change the disks only while the group is fenced, and nothing holds up
// a start once they are writable again. So the ID is renewed as a part of the eviction, which also
// powers off a domain that has started with the old one. It is renewed again when the disks are
// back, because the definition may have been restored from a recovery point in the meantime.
//
// A Proxmox VM gets only the second renewal, because it stays fenced until then. Its ID is part of
// the stamps of its disks, so the first would interrupt the last cut.

import (
	"context"
	"errors"

	"github.com/beevik/etree"
	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// renewGenerationID gives a domain that has a <genid> a new one for its next start. It may be repeated.
func (k *Reconciler) renewGenerationID(ctx context.Context, d *libvirt.Domain) error {
	if d.Config.GenID == nil {
		return nil
	}
	if p := k.proxmox(); p != nil {
		return p.RenewGenerationID(ctx, d.Name)
	}
	id := uuid.NewString()
	err := k.libvirt.Edit(ctx, d.Name, func(doc *etree.Document) (bool, error) {
		e := doc.FindElement("domain/genid")
		if e != nil {
			e.SetText(id)
		}
		return e != nil, nil
	})
	switch {
	case errors.Is(err, redoubt.ErrNotFound): // a transient domain has ended
		return nil
	case err != nil:
		return &redoubt.Error{Op: "renew the generation ID of VM", Object: d.Name, Err: err,
			Hint: "redoubtd tries again; before you start the VM yourself, empty its <genid> element with virsh edit"}
	}
	k.log.Info("gave the VM a new generation ID", "machine", d.Name, "id", id)
	return nil
}

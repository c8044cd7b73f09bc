package libvirt

import (
	"context"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"
)

// Secret returns a disk's Ceph key. libvirt refuses this for a private secret.
func (c *Conn) Secret(ctx context.Context, ref libvirtxml.DomainDiskSecret) (value []byte, err error) {
	err = c.call(ctx, "read libvirt's secret", ref.UUID+ref.Usage, func(l *golibvirt.Libvirt) error {
		var secret golibvirt.Secret
		id, err := uuid.Parse(ref.UUID)
		if err == nil {
			secret, err = l.SecretLookupByUUID(golibvirt.UUID(id))
		} else {
			secret, err = l.SecretLookupByUsage(int32(golibvirt.SecretUsageTypeCeph), ref.Usage)
		}
		if err == nil {
			value, err = l.SecretGetValue(secret, 0)
		}
		return err
	})
	return value, err
}

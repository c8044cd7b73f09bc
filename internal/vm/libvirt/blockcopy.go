package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// BeginCopy begins to mirror a disk onto one that exists, and holds the copy back until
// PaceCopy. Once it is ready, the guest's writes are acknowledged when both disks have them.
// Its error wraps fs.ErrPermission if QEMU may not open the other disk.
func (c *Conn) BeginCopy(ctx context.Context, name, target string, to libvirtxml.DomainDisk) error {
	text, err := to.Marshal()
	if err != nil {
		return err
	}
	crawl := []golibvirt.TypedParam{{Field: golibvirt.DomainBlockCopyBandwidth, Value: *golibvirt.NewTypedParamValueUllong(1)}}
	return c.onDomain(ctx, "copy disk "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		err := l.DomainBlockCopy(d, target, text, crawl,
			golibvirt.DomainBlockCopyReuseExt|golibvirt.DomainBlockCopyTransientJob|golibvirt.DomainBlockCopySynchronousWrites)
		return classify(err, "Permission denied", fs.ErrPermission)
	})
}

// PaceCopy limits a copy to so many bytes a second; 0 is no limit.
func (c *Conn) PaceCopy(ctx context.Context, name, target string, limit uint64) error {
	return c.onDomain(ctx, "copy disk "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobSetSpeed(d, target, limit, golibvirt.DomainBlockJobSpeedBandwidthBytes)
	})
}

// Copied returns how far a disk's copy is, from 0 to 1.
func (c *Conn) Copied(ctx context.Context, name, target string) (part float64, err error) {
	err = c.onDomain(ctx, "copy disk "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		_, _, _, done, total, err := l.DomainGetBlockJobInfo(d, target, 0)
		part = float64(done) / float64(max(total, 1))
		return err
	})
	return part, err
}

// Pivot has a domain go on with a copy that is ready. Only its XML tells whether it did.
func (c *Conn) Pivot(ctx context.Context, name, target string) error {
	return c.onDomain(ctx, "switch to the copy of disk "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobAbort(d, target, golibvirt.DomainBlockJobAbortPivot)
	})
}

// AbortCopy ends a copy; the domain goes on with the disk that it has.
func (c *Conn) AbortCopy(ctx context.Context, name, target string) error {
	return c.onDomain(ctx, "cancel the copy of "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobAbort(d, target, 0)
	})
}

// Suspend pauses a domain. QEMU first completes and flushes the writes to its disks.
func (c *Conn) Suspend(ctx context.Context, name string) error {
	return c.onDomain(ctx, "pause VM", name, (*golibvirt.Libvirt).DomainSuspend)
}

// BlockJob reports whether a disk of a running domain has a job, and whether that is a backup.
// Unlike copies, pulls and backups do not show in the domain's XML.
func (c *Conn) BlockJob(ctx context.Context, name, target string) (busy, backup bool, err error) {
	err = c.onDomain(ctx, "check for block jobs on "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		found, kind, _, _, _, err := l.DomainGetBlockJobInfo(d, target, 0)
		busy, backup = found != 0, kind == int32(golibvirt.DomainBlockJobTypeBackup)
		return err
	})
	return busy, backup, err
}

// KeepHoles lets the mirror of a disk have holes, or takes that back. By itself QEMU
// allocates all of it unless the guest may discard. The mirror must be raw, and have a format node:
// see Versions.HasRawNodes.
func (c *Conn) KeepHoles(ctx context.Context, name string, disk libvirtxml.DomainDisk, keep bool) error {
	nodes, err := c.blockNodes(ctx, name)
	format, ok := nodes[formatNode(disk.Mirror.Source)]
	if err != nil || !ok {
		return err
	}
	below, discard := fmt.Sprintf("libvirt-%d-storage", disk.Mirror.Source.Index), disk.Driver.Discard
	below = cmp.Or(nodes[patientNode+format.Name].Name, nodes[ownNode+format.Name].Name, below)
	if keep {
		discard = "unmap"
	}
	format.ReadOnly = false
	return c.reopenRaw(ctx, name, format, below, discard)
}

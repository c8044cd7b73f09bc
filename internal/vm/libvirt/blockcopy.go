package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// BeginCopy begins to mirror a disk onto one that exists, and holds the copy back until
// PaceCopy. Once it is ready, the guest's writes are acknowledged when both disks have them.
func (c *Conn) BeginCopy(ctx context.Context, name, target string, to libvirtxml.DomainDisk) error {
	text, err := to.Marshal()
	if err != nil {
		return err
	}
	crawl := []golibvirt.TypedParam{{Field: golibvirt.DomainBlockCopyBandwidth, Value: *golibvirt.NewTypedParamValueUllong(1)}}
	return c.onDomain(ctx, "copy disk "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockCopy(d, target, text, crawl,
			golibvirt.DomainBlockCopyReuseExt|golibvirt.DomainBlockCopyTransientJob|golibvirt.DomainBlockCopySynchronousWrites)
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
func (c *Conn) KeepHoles(ctx context.Context, name string, disk *libvirtxml.DomainDisk, keep bool) error {
	var nodes []blockNode
	if err := c.QMP(ctx, name, "query-named-block-nodes", map[string]any{"flat": true}, &nodes); err != nil {
		return err
	}
	index := func(name string) int {
		return slices.IndexFunc(nodes, func(n blockNode) bool { return n.Name == name })
	}
	stem := fmt.Sprintf("libvirt-%d-", disk.Mirror.Source.Index)
	i := index(stem + "format")
	if i < 0 {
		return nil
	}
	format, below, discard := nodes[i], stem+"storage", cmp.Or(disk.Driver.Discard, "ignore")
	for _, prefix := range []string{ownNode, patientNode} {
		if index(prefix+format.Name) >= 0 {
			below = prefix + format.Name
		}
	}
	if keep {
		discard = "unmap"
	}
	return c.QMP(ctx, name, "blockdev-reopen", map[string]any{"options": []any{map[string]any{
		"driver": "raw", "node-name": format.Name, "file": below, "read-only": false, "cache": format.Cache,
		"discard": discard, "detect-zeroes": format.DetectZeroes,
	}}}, nil)
}

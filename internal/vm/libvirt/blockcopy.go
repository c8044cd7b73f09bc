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
	return c.onDomain(ctx, "copy "+target+" of machine", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockCopy(d, target, text, crawl,
			golibvirt.DomainBlockCopyReuseExt|golibvirt.DomainBlockCopyTransientJob|golibvirt.DomainBlockCopySynchronousWrites)
	})
}

// PaceCopy limits a copy to so many bytes a second; 0 is no limit.
func (c *Conn) PaceCopy(ctx context.Context, name, target string, limit uint64) error {
	return c.onDomain(ctx, "copy "+target+" of machine", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobSetSpeed(d, target, limit, golibvirt.DomainBlockJobSpeedBandwidthBytes)
	})
}

// Copied returns how far a disk's copy is, from 0 to 1.
func (c *Conn) Copied(ctx context.Context, name, target string) (part float64, err error) {
	err = c.onDomain(ctx, "copy "+target+" of machine", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		_, _, _, done, total, err := l.DomainGetBlockJobInfo(d, target, 0)
		part = float64(done) / float64(max(total, 1))
		return err
	})
	return part, err
}

// Pivot has a domain go on with a copy that is ready. Only its XML tells whether it did.
func (c *Conn) Pivot(ctx context.Context, name, target string) error {
	return c.onDomain(ctx, "switch "+target+" of machine", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobAbort(d, target, golibvirt.DomainBlockJobAbortPivot)
	})
}

// AbortCopy ends a copy; the domain goes on with the disk that it has.
func (c *Conn) AbortCopy(ctx context.Context, name, target string) error {
	return c.onDomain(ctx, "end the copy of "+target+" of machine", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainBlockJobAbort(d, target, 0)
	})
}

// CanKeepHoles reports whether KeepHoles has an effect: later versions of libvirt give a
// raw disk no format node.
func (c *Conn) CanKeepHoles(ctx context.Context) (can bool, err error) {
	err = c.call(ctx, "ask for the version of", "libvirt", func(l *golibvirt.Libvirt) error {
		v, err := l.ConnectGetLibVersion()
		can = v < 9_010_000
		return err
	})
	return can, err
}

// KeepHoles lets the mirror of a disk have holes, or takes that back. By itself QEMU
// allocates all of it unless the guest may discard.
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
	if index(ownNode+format.Name) >= 0 {
		below = ownNode + format.Name
	}
	if keep {
		discard = "unmap"
	}
	return c.QMP(ctx, name, "blockdev-reopen", map[string]any{"options": []any{map[string]any{
		"driver": "raw", "node-name": format.Name, "file": below, "read-only": false, "cache": format.Cache,
		"discard": discard, "detect-zeroes": format.DetectZeroes,
	}}}, nil)
}

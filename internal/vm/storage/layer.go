package storage

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// object holds options of QEMU.
type object = map[string]any

// layer is one image of a disk's definition.
type layer struct {
	source  *libvirtxml.DomainDiskSource
	format  string
	path    string    // of a file or device
	rbd     *rbdImage // otherwise
	backing *layer
	// followsHeader says that the definition leaves it to the image to name its backing file.
	followsHeader bool
}

// resolve looks up the volumes and secrets of k, and returns its top layer.
func (h *Host) resolve(ctx context.Context, k libvirtxml.DomainDisk) (*layer, error) {
	source := *k.Source
	source.Encryption = cmp.Or(source.Encryption, k.Encryption)
	return h.resolveLayer(ctx, &source, libvirt.Format(k), k.Auth, k.BackingStore)
}

func (h *Host) resolveLayer(ctx context.Context, s *libvirtxml.DomainDiskSource, format string, auth *libvirtxml.DomainDiskAuth, below *libvirtxml.DomainDiskBackingStore) (l *layer, err error) {
	l = &layer{source: s, format: format, followsHeader: below == nil}
	if n := s.Network; n != nil && n.Protocol == "rbd" {
		l.rbd, err = h.resolveRBD(ctx, n, cmp.Or(n.Auth, auth))
	} else if a, ok := h.conn.(activator); ok {
		if l.path, err = a.Activate(ctx, s); err == nil && strings.HasPrefix(l.path, "rbd:") {
			l.rbd, err = parseRBD(l.path)
			l.path = ""
		}
	} else {
		l.path, err = h.conn.PathOf(ctx, s)
	}
	if err == nil && l.path == "" && l.rbd == nil {
		err = errors.New("only files, block devices and RBD images can be opened while the VM is off")
	}
	if s.Encryption != nil {
		err = errors.New("disks that QEMU encrypts are not supported")
	}
	if hasBacking := below != nil && below.Format != nil && below.Source != nil; hasBacking && err == nil {
		l.backing, err = h.resolveLayer(ctx, below.Source, below.Format.Type, nil, below.BackingStore)
	}
	return l, err
}

func (l *layer) usesRBD() bool { return l != nil && (l.rbd != nil || l.backing.usesRBD()) }

// options returns QEMU's options for the layer and those below it. secret returns an ID for a value.
func (l *layer) options(user *syscall.Credential, secret func([]byte) string) object {
	var file object
	if l.rbd != nil {
		file = l.rbd.options(secret)
	} else {
		file = pathOptions(user, l.path, l.format)
	}
	if l.source.Slices != nil {
		for _, s := range l.source.Slices.Slices {
			file = object{"driver": "raw", "offset": s.Offset, "size": s.Size, "file": file}
		}
	}
	o := object{"driver": l.format, "file": file}
	if l.backing != nil {
		o["backing"] = l.backing.options(user, secret)
	} else if !l.followsHeader && l.format != "raw" {
		o["backing"] = nil
	}
	return o
}

// pathOptions bypasses the page cache where it can, because that does not see other hosts' writes.
func pathOptions(user *syscall.Credential, path, format string) object {
	o := object{"driver": "file", "filename": path}
	if st, err := os.Stat(path); err == nil && st.Mode()&os.ModeDevice != 0 {
		o["driver"] = "host_device"
	} else if err == nil && st.Size()%4096 != 0 && format == "raw" { // QEMU may refuse to write its end directly
		return o
	}
	direct := func() error {
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
		if err != nil {
			return err
		}
		return f.Close()
	}
	if direct() == nil || user != nil && as(user, direct) == nil {
		o["cache"] = object{"direct": true}
	}
	return o
}

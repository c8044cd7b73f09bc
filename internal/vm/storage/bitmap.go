package storage

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
)

// ChainID identifies the image at paths[0] and the content of its backing files, which follow. It is
// the same on all hosts that share the files, and empty if a change to a backing image would not show.
// It may be called at any time.
func (h *Host) ChainID(ctx context.Context, paths []string) string {
	var parts []any
	for i, path := range paths {
		st, err := h.stat(ctx, path)
		switch {
		case err != nil, i > 0 && !st.Mode().IsRegular():
			return ""
		case i > 0: // libvirt changes the ctime at each start
			parts = append(parts, st.Sys().(*syscall.Stat_t).Ino, st.Size(), st.ModTime().UnixNano())
		case st.Mode().IsRegular():
			parts = append(parts, path, st.Sys().(*syscall.Stat_t).Ino)
		default:
			parts = append(parts, path)
		}
	}
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%x", sum[:12])
}

// storedBitmaps returns the top layer of a local disk that is not in use, the disk's files, and the
// names of the top layer's valid bitmaps that begin with prefix.
func (h *Host) storedBitmaps(ctx context.Context, k libvirtxml.DomainDisk, prefix string) (top *layer, paths, names []string, err error) {
	if k.Source.Network != nil {
		return nil, nil, nil, nil
	}
	if top, err = h.resolve(ctx, k); err != nil {
		return nil, nil, nil, err
	}
	if err = h.checkUnused(ctx, top); err == nil {
		_, err = h.stampLayers(ctx, top, func(path string) { paths = append(paths, path) })
	}
	if err != nil {
		return nil, nil, nil, err
	}
	for _, b := range h.headers[top.path].Data.Bitmaps {
		if strings.HasPrefix(b.Name, prefix) && slices.Equal(b.Flags, []string{"auto"}) {
			names = append(names, b.Name)
		}
	}
	return top, paths, names, nil
}

// ReadBitmap returns the valid bitmap of k whose name begins with prefix. The name is empty if there
// is none, or if k has another ChainID than chain.
func (h *Host) ReadBitmap(ctx context.Context, k libvirtxml.DomainDisk, prefix, chain string) (name string, ranges []redoubt.Extent, err error) {
	top, paths, names, err := h.storedBitmaps(ctx, k, prefix)
	if len(names) != 1 || top.usesRBD() || h.ChainID(ctx, paths) != chain {
		return "", nil, err
	}
	d, err := h.serve(ctx, k, top, false, names[0])
	if err != nil {
		return "", nil, err
	}
	return names[0], d.dirty, d.Close()
}

// RemoveBitmaps removes the valid bitmaps of k whose names begin with prefix. An invalid one is left,
// because it may mean that another host has the image open.
func (h *Host) RemoveBitmaps(ctx context.Context, k libvirtxml.DomainDisk, prefix string, onlyWithSnapshots bool) error {
	k.BackingStore = &libvirtxml.DomainDiskBackingStore{}
	top, _, names, err := h.storedBitmaps(ctx, k, prefix)
	if len(names) == 0 || onlyWithSnapshots && len(h.headers[top.path].Snapshots) == 0 {
		return err
	}
	for i := 0; err == nil && i < len(names); i++ {
		t := newTool("qemu-img", "bitmap", "--remove", "-f", top.format, top.path, names[i])
		t.user = h.userFor(ctx, top, true)
		_, err = t.output(ctx)
	}
	return err
}

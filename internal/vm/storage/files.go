package storage

import (
	"context"
	"os"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// localFiles returns the files and devices of a disk, up to the first that cannot be read.
func (h *Host) localFiles(ctx context.Context, top *layer) (paths []string) {
	_, _ = h.stampLayers(ctx, top, func(path string) { paths = append(paths, path) })
	return paths
}

// Files returns the files and devices that a local disk is known to consist of.
func (h *Host) Files(ctx context.Context, k libvirtxml.DomainDisk) []string {
	if k.Source == nil || k.Source.Network != nil {
		return nil
	}
	top, err := h.resolve(ctx, k)
	if err != nil {
		return nil
	}
	return h.localFiles(ctx, top)
}

// TopFiles is like Files, but leaves out the backing images.
func (h *Host) TopFiles(ctx context.Context, k libvirtxml.DomainDisk) []string {
	k.BackingStore = &libvirtxml.DomainDiskBackingStore{}
	return h.Files(ctx, k)
}

// Uses reports whether one of a disk's Files is the file at path, under any name.
func (h *Host) Uses(ctx context.Context, k libvirtxml.DomainDisk, path string) bool {
	file, err := h.stat(ctx, path)
	return err == nil && slices.ContainsFunc(h.Files(ctx, k), func(part string) bool {
		other, err := h.stat(ctx, part)
		return err == nil && os.SameFile(file, other)
	})
}

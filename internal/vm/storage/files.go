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

// Uses reports whether a local disk is known to consist in part of the file at path, under any name.
func (h *Host) Uses(ctx context.Context, k libvirtxml.DomainDisk, path string) bool {
	file, err := os.Stat(path)
	if err != nil || k.Source == nil || k.Source.Network != nil {
		return false
	}
	top, err := h.resolve(ctx, k)
	return err == nil && slices.ContainsFunc(h.localFiles(ctx, top), func(part string) bool {
		other, err := os.Stat(part)
		return err == nil && os.SameFile(file, other)
	})
}

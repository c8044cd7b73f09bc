package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
)

// checkRead stamps, opens and reads k as a snapshot of a VM that is off would. The VM may be running.
func (h *Host) checkRead(ctx context.Context, k libvirtxml.DomainDisk) error {
	top, err := h.resolve(ctx, k)
	if err != nil {
		return err
	}
	if _, err := h.stampLayers(ctx, top, func(string) {}); err != nil && !errors.Is(err, ErrInUse) {
		return err
	}
	d, err := h.serve(ctx, k, top, false, "")
	if err != nil {
		return err
	}
	err = d.ReadAt(make([]byte, min(redoubt.SectorSize, d.Size())), 0)
	return errors.Join(err, d.Close())
}

// checkWrite returns an error if k is a file or device that Open may not write to.
func (h *Host) checkWrite(ctx context.Context, k libvirtxml.DomainDisk) error {
	top, err := h.resolve(ctx, k)
	if err == nil && top.path != "" {
		_, err = h.try(ctx, func() error { return canWrite(top.path) })
	}
	return err
}

// CheckFile returns an error if QEMU could not open a file or device when its VM starts. libvirt
// gives a file that root can open to QEMU's user, but not the directories above it.
func (h *Host) CheckFile(ctx context.Context, path string) error {
	u, err := h.try(ctx, func() error { return canRead(path) })
	if u != nil || err != nil {
		return err
	}
	if u, err = h.qemuUser(ctx); err == nil {
		err = as(u, func() error { _, err := os.Stat(path); return err })
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w for QEMU's user", err)
	}
	return nil
}

// CheckFailover tries what the planned failover and the failback of a VM with snapshot capture do
// with its disk k. At most one of the results is an error.
func (h *Host) CheckFailover(ctx context.Context, k libvirtxml.DomainDisk) (failover, failback error) {
	if err := h.checkRead(ctx, k); err != nil {
		return fmt.Errorf("disk %s cannot be read while the VM is off, as a planned failover requires: %w", k.Target.Dev, err), nil
	}
	if err := h.checkWrite(ctx, k); err != nil {
		return nil, fmt.Errorf("disk %s cannot be written to, as a failback requires: %w", k.Target.Dev, err)
	}
	return nil, nil
}

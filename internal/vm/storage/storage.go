// Package storage opens the disks of a VM that is off, through qemu-nbd, and tells
// whether they have changed or are in use. It supports files, block devices and Ceph RBD.
package storage

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// ErrInUse is returned for a disk that is open elsewhere.
var ErrInUse = errors.New("the disk is in use by another program, or by a VM on another host")

// A Resolver is the hypervisor that knows where volumes are: a *libvirt.Conn or a *proxmox.Conn.
type Resolver interface {
	PathOf(context.Context, *libvirtxml.DomainDiskSource) (string, error)
}

// An activator is a Resolver whose volumes may be missing while their VM is off.
type activator interface {
	// Activate returns a path, or the address of an RBD image in QEMU's notation.
	Activate(context.Context, *libvirtxml.DomainDiskSource) (string, error)
}

// Host gives access to disks. Except for Observe, calls of its methods and of Disk.Close must not overlap.
type Host struct {
	conn     Resolver
	qemuUser func(context.Context) (*syscall.Credential, error)
	runDir   string
	headers  map[string]header // by path
	opened   map[string]int    // counts the open Disks by the address of their source
}

// NewHost returns a Host that creates its sockets below runDir.
func NewHost(conn Resolver, runDir string) *Host {
	qemuUser := func(context.Context) (*syscall.Credential, error) { return nil, nil } // Proxmox's QEMU is root
	if l, ok := conn.(*libvirt.Conn); ok {
		qemuUser = l.QEMUUser
	}
	return &Host{conn, qemuUser, runDir, map[string]header{}, map[string]int{}}
}

// Stamp returns a short text that changes when k is written, resized or replaced, or ErrInUse.
//
// It relies on what the storage records. It misses another host's writes to a block device, and for
// an RBD image without an object map, rollbacks and writes through the kernel's client.
func (h *Host) Stamp(ctx context.Context, k libvirtxml.DomainDisk) (string, error) {
	top, err := h.resolve(ctx, k)
	if err == nil {
		err = h.checkUnused(ctx, top)
	}
	var stamp string
	if err == nil {
		stamp, err = h.stampLayers(ctx, top, func(string) {})
	}
	if err != nil {
		return "", diskError("inspect disk", k, err)
	}
	return stamp, nil
}

// stampLayers returns the stamp of a disk, and calls visit with each of its local files.
func (h *Host) stampLayers(ctx context.Context, top *layer, visit func(path string)) (_ string, err error) {
	sum := sha256.New()
	for l := top; err == nil && l != nil; l = l.backing {
		var stamp string
		switch {
		case l.rbd != nil:
			stamp, err = l.rbd.stamp(ctx)
		case l.followsHeader || l.source.Slices == nil:
			stamp, err = h.stampChain(ctx, l.path, l.format, l.followsHeader, 0, visit)
		default:
			visit(l.path)
			_, err = h.try(ctx, func() (err error) { stamp, err = stampPath(ctx, l.path); return err })
		}
		err = errors.Join(err, json.NewEncoder(sum).Encode([]any{stamp, l.format, l.source}))
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:12]), err
}

func (h *Host) checkUnused(ctx context.Context, l *layer) error {
	if l.rbd != nil {
		return l.rbd.checkUnused(ctx, h.opened[libvirt.Address(l.source)])
	}
	_, err := h.try(ctx, func() error { return checkUnlocked(l.path) })
	return err
}

func diskError(op string, k libvirtxml.DomainDisk, err error) error {
	return &redoubt.Error{Op: op, Object: libvirt.Address(k.Source), Err: err, Hint: redoubt.Hint(err)}
}

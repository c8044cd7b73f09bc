// Package snapshot implements capture.Machine for a libvirt domain.
package snapshot

import (
	"context"
	"errors"
	"log/slog"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt/internal/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Options configure a Machine.
type Options struct {
	Libvirt *libvirt.Conn
	UUID    uuid.UUID
	// ScratchDir holds the blocks that the guest overwrites during a cut. It must be on a local file
	// system, and QEMU must be able to pass through its parents. Machines may share it.
	ScratchDir string
	// RunDir is the daemon's run directory. The sockets of cuts are in a directory below it.
	RunDir string
	// Group is the group that QEMU runs in, as for libvirt.Admit.
	Group string
	// Target returns libvirt's target for the name of a disk. If it is nil, they are the same.
	Target func(name string) string
	Logger *slog.Logger
}

// Machine is a libvirt domain, running or off.
type Machine struct{ o Options }

var _ capture.Machine = (*Machine)(nil)

// New returns the machine. It does not connect to libvirt.
func New(o Options) *Machine { return &Machine{o} }

// Cut implements capture.Machine.
func (m *Machine) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	return nil, errors.ErrUnsupported
}

// Unchanged implements capture.Machine.
func (m *Machine) Unchanged(ctx context.Context, since string, disks []string) bool { return false }

// Open implements capture.Machine.
func (m *Machine) Open(ctx context.Context, disks []string) (capture.Storage, error) {
	return nil, errors.ErrUnsupported
}

// Forget removes Redoubt's bitmaps, backup job and scratch files from the machine.
func (m *Machine) Forget(ctx context.Context) error { return errors.ErrUnsupported }

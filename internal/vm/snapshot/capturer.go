package snapshot

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// Capturer is a VM of either hypervisor. Machine documents its methods.
type Capturer interface {
	capture.Machine
	capture.Watcher
	Size(ctx context.Context, name string) (uint64, error)
	CheckSupported(ctx context.Context) error
	Forget(ctx context.Context) error
	ForgetStopped(ctx context.Context) error
	TracksWhileOff(ctx context.Context, disks []string) bool
	GuardFreeze(ctx context.Context, name string) (done func(thawed bool), _ error)
}

// For returns the VM o.UUID of h. It ignores o.Libvirt, and does not connect to the hypervisor.
func For(h hypervisor.Hypervisor, o Options) Capturer {
	if conn, ok := h.(*proxmox.Conn); ok {
		return newProxmox(conn, o)
	}
	o.Libvirt = h.(*libvirt.Conn)
	return New(o)
}

// vmBase is what Machine and Proxmox share: the disks of a VM that is off, and the records for the guard.
type vmBase struct {
	o          Options
	hypervisor hypervisorOps
	storage    *storage.Host
	freeze     atomic.Pointer[record] // nil unless the guest is meant to be frozen
	// stayedOff says that each call of Interference since the last cut has found the VM off.
	stayedOff atomic.Bool
}

// hypervisorOps is what vmBase needs from the type that embeds it.
type hypervisorOps interface {
	// inspect returns the VM with the named disks, unless it is absent or changing.
	inspect(ctx context.Context, names []string) (*domain, error)
	// newRecord returns a record that only says how to reach the hypervisor.
	newRecord() *record
	// whyNotEnded returns the error for a cut that the guard has not ended in time.
	whyNotEnded(ctx context.Context) error
}

func (m *vmBase) init(o Options, volumes storage.Resolver, h hypervisorOps) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	m.o, m.hypervisor, m.storage = o, h, storage.NewHost(volumes, o.RunDir)
	if o.RunDir != "" && len(m.records()) > 0 { // the last daemon's guard may have been killed with it
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		_ = ensureGuard(ctx, o.RunDir) // the next cut reports it
	}
}

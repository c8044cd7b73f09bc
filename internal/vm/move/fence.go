package move

// A fence is in Proxmox's cluster-wide configuration, so any node may have set it. A node without a
// block may simply not have heard of the failover yet, as after a boot. So it lifts a fence only if it
// has set one itself, or if the site has just confirmed that the VM is at home.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// fencedSuffix ends the name of the empty file UUID.fenced, which exists from before this host fences
// a VM until it has lifted the fence.
const fencedSuffix = ".fenced"

// fencer is the part of a proxmox.Conn that keeps VMs from starting.
type fencer interface {
	Fence(ctx context.Context, id uuid.UUID, on bool) error
}

// Fence is Enforce on Proxmox. With atHome it also lifts a fence that this host has not set, unless
// the VM is blocked.
func (g *Gate) Fence(ctx context.Context, vm string, atHome bool) error {
	id, err := uuid.Parse(vm)
	if err != nil {
		return err
	}
	turn, _ := g.turns.LoadOrStore(id, new(sync.Mutex))
	turn.(*sync.Mutex).Lock()
	defer turn.(*sync.Mutex).Unlock()
	if _, err := os.ReadDir(g.host.records); err != nil && !os.IsNotExist(err) { // a block may be hidden
		return err
	}
	mark := filepath.Join(g.host.records, vm+fencedSuffix)
	_, unmarked := os.Stat(mark)
	on := blocked(g.host.records, vm) != ""
	if !on && !atHome && unmarked != nil {
		return nil
	}
	if on && unmarked != nil {
		err = vfs.WriteAtomic(vfs.OS, mark, nil) // a full disk must not prevent the fence
	}
	if failed := g.fencer.Fence(ctx, id, on); failed != nil && !errors.Is(failed, redoubt.ErrNotFound) {
		return errors.Join(err, failed)
	}
	if on {
		return err
	}
	return removeFile(mark)
}

// enforceAll enforces each VM that has a block or a fence. A crash may have left a fence without its group.
func (g *Gate) enforceAll(ctx context.Context) error {
	entries, err := os.ReadDir(g.host.records)
	if os.IsNotExist(err) {
		return nil
	}
	var last string
	for _, e := range entries {
		vm, _, _ := strings.Cut(e.Name(), ".")
		if ext := filepath.Ext(e.Name()); vm != last && (ext == gateSuffix || ext == fencedSuffix) {
			last, err = vm, errors.Join(err, g.Fence(ctx, vm, false))
		}
	}
	return err
}

package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// censusEvery is how often one of a host's reconcilers looks at all its domains.
const censusEvery = 5 * time.Second

// census is the host's domains as they were last seen.
type census struct {
	began   atomic.Pointer[time.Time]
	domains atomic.Pointer[[]*libvirt.Domain]
}

// claim reports whether a new census is due, and the caller is the one to take it.
func (c *census) claim(now time.Time) bool {
	last := c.began.Load()
	return (last == nil || now.Sub(*last) >= censusEvery) && c.began.CompareAndSwap(last, &now)
}

// clones returns the other domains that have disks of the group. Unless fresh is set, it may
// miss those that are newer than the census.
func (k *Reconciler) clones(ctx context.Context, fresh bool) (out []*libvirt.Domain, _ error) {
	if k.group.Captured() {
		return nil, nil
	}
	c := &k.host.census
	all := cmp.Or(c.domains.Load(), new([]*libvirt.Domain))
	if fresh || c.claim(k.host.Now()) {
		seen, err := k.libvirt.InspectAll(ctx)
		if err != nil {
			return nil, err
		}
		all = &seen
		c.domains.Store(all)
	}
	own := k.records.now().UUID.String()
	isClone := func(d *libvirt.Domain) bool { return d.Config.UUID != own && (k.uses(d.Live) || k.uses(d.Config)) }
	for _, d := range *all {
		if !isClone(d) {
			continue
		}
		if d, err := k.libvirt.Inspect(ctx, d.Name); err == nil && isClone(d) {
			out = append(out, d)
		} else if err != nil && !errors.Is(err, redoubt.ErrNotFound) {
			return out, err
		}
	}
	return out, nil
}

// stopClones turns them off, and their autostart. Neither is undone.
func (k *Reconciler) stopClones(ctx context.Context, fresh bool) error {
	clones, err := k.clones(ctx, fresh)
	for _, d := range clones {
		if d.Autostart && k.uses(d.Config) {
			err = errors.Join(err, k.libvirt.SetAutostart(ctx, d.Name, false))
		}
		if d.State != libvirt.Off && k.uses(d.Live) {
			k.log.Warn("powering off another VM that uses the group's disks, because the group has failed over to the secondary site", "domain", d.Name)
			err = errors.Join(err, k.libvirt.Destroy(ctx, d.Name))
		}
	}
	return err
}

// VetRemoval refuses to take a disk from a domain that has it; "" is the whole group.
func (k *Reconciler) VetRemoval(ctx context.Context, disk string) error {
	if k.group.Captured() {
		return k.vetCapturedRemoval(ctx, disk)
	}
	named := k.records.now().Name != ""
	if !k.isMachine() || !named && disk == vm.DefinitionDisk {
		return nil
	}
	out := &redoubt.Error{Op: "remove disk", Object: disk, Hint: "run `redoubt vm release` to move the VM to plain images and end its protection"}
	if disk == "" {
		out.Op, out.Object = "delete group", string(k.id)
		out.Hint += "; if the VM will not start on this host again, run virsh undefine or add --force"
	} else if disk != vm.DefinitionDisk {
		out.Hint += "; or first detach the disk with virsh detach-disk --persistent"
	}
	all, err := k.libvirt.InspectAll(ctx)
	if err != nil && named {
		return &redoubt.Error{Op: out.Op, Object: out.Object, Err: fmt.Errorf("cannot check whether a VM still uses the disks: %w", err)}
	}
	endsProtection := disk == "" || disk == vm.DefinitionDisk
	for _, d := range all {
		has := slices.Concat(k.exports(d.Live), k.exports(d.Config))
		if slices.Contains(has, disk) || len(has) > 0 && endsProtection {
			out.Err = fmt.Errorf("the disk or group is still used by VM %s: %w", d.Name, redoubt.ErrState)
			return out
		}
	}
	return nil
}

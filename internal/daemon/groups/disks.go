package groups

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/source"
)

// RemoveDisk is source.Group.RemoveDisk. forgotten says that no file is left to edit.
func (r *Registry) RemoveDisk(ctx context.Context, group, name string, mayDisconnect func() error) (d redoubt.Disk, forgotten bool, err error) {
	if err := r.vetRemoval(ctx, group, name); err != nil {
		return d, false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return d, false, errClosed()
	}
	g, err := r.served(group)
	if err != nil {
		return d, false, err
	}
	if d, err = g.RemoveDisk(ctx, name, mayDisconnect); err != nil {
		return d, false, err
	}
	rec, _ := r.find(group)
	return d, !rec.inFile, r.dropRemoved(group)
}

// CanRemoveDisk reports whether the group and its VM allow RemoveDisk now.
func (r *Registry) CanRemoveDisk(ctx context.Context, group, name string) bool {
	g, err := r.served(group)
	return err == nil && g.CanRemoveDisk(name) && r.vetRemoval(ctx, group, name) == nil
}

type removalVetter interface {
	VetRemoval(ctx context.Context, disk string) error
}

// vetRemoval asks a group's tenant whether it can do without a disk, or without all ("").
// That may take long: the caller does not hold mu.
func (r *Registry) vetRemoval(ctx context.Context, group, disk string) error {
	if g, _ := r.served(group); g != nil {
		if t, ok := g.Tenant().(removalVetter); ok {
			return t.VetRemoval(ctx, disk)
		}
	}
	return nil
}

// dropRemoved has the list let go of disks that a group does not have. The list names a
// disk before the group has it, and until after it has left.
func (r *Registry) dropRemoved(group string) error {
	rec, _ := r.find(group)
	g, _ := r.served(group)
	if g == nil || rec.inFile || len(rec.disksOf(g)) == len(rec.Disks) {
		return nil
	}
	rec.Disks = rec.disksOf(g)
	return r.put(rec)
}

// disksOf returns those of the disks that g has.
func (s Spec) disksOf(g *source.Group) []Disk {
	return slices.DeleteFunc(slices.Clone(s.Disks), func(d Disk) bool {
		return !slices.ContainsFunc(g.Disks(), func(k redoubt.Disk) bool { return k.Name == d.Name })
	})
}

// GroupFor returns the group that Protect means if it is given no name.
func (r *Registry) GroupFor(disks []Disk) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.groupFor(disks)
}

// groupFor names the group for disks of which nobody says where they belong. The host's
// name is unique at the secondary site, as a group's must be.
func (r *Registry) groupFor(disks []Disk) string {
	taken := r.claims("")
	for _, d := range disks {
		if name, ok := taken[behind(d.Path)]; ok {
			return name
		}
	}
	return r.cfg.Name
}

// withDisk returns the disks with d, unless it is among them.
func withDisk(disks []Disk, d Disk) []Disk {
	it := behind(d.Path)
	if slices.ContainsFunc(disks, func(k Disk) bool { return (d.Name == "" || d.Name == k.Name) && behind(k.Path) == it }) {
		return disks
	}
	if d.Name == "" {
		d.Name = NameFor(d.Path, disks)
	}
	return append(slices.Clip(disks), d)
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// NameFor makes data of /srv/data.img, or data-2 if that is taken.
func NameFor(path string, beside []Disk) string {
	stem := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(path), ".img"), ".raw")
	stem = cmp.Or(redoubt.Clip(strings.Trim(notInNames.ReplaceAllString(stem, "-"), ".-"), 58), "disk")
	name := stem
	for n := 2; slices.ContainsFunc(beside, func(d Disk) bool { return d.Name == name }); n++ {
		name = fmt.Sprintf("%s-%d", stem, n)
	}
	return name
}

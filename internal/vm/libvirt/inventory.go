package libvirt

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"
)

// InspectAll returns the host's domains, by name.
func (c *Conn) InspectAll(ctx context.Context) (out []*Domain, err error) {
	err = c.call(ctx, "list", "VMs", func(l *golibvirt.Libvirt) error {
		all, _, err := l.ConnectListAllDomains(1, 0)
		for _, d := range all {
			if one, err := inspect(l, d); err == nil {
				out = append(out, one)
			} else if !hasCode(err, golibvirt.ErrNoDomain) {
				return err
			}
		}
		return err
	})
	slices.SortFunc(out, func(a, b *Domain) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}

// Runs returns Domain.Run for each of the host's domains, by UUID. It is a single request.
func (c *Conn) Runs(ctx context.Context) (map[uuid.UUID]int32, error) {
	runs := map[uuid.UUID]int32{}
	return runs, c.call(ctx, "list", "VMs", func(l *golibvirt.Libvirt) error {
		all, _, err := l.ConnectListAllDomains(1, 0)
		for _, d := range all {
			runs[uuid.UUID(d.UUID)] = d.ID
		}
		return err
	})
}

// History names a domain's snapshots, and the checkpoints of its incremental backups.
func (c *Conn) History(ctx context.Context, name string) (snapshots, checkpoints []string, err error) {
	err = c.onDomain(ctx, "list the snapshots of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		ss, _, err := l.DomainListAllSnapshots(d, 1, 0)
		if err != nil {
			return err
		}
		for _, s := range ss {
			snapshots = append(snapshots, s.Name)
		}
		cs, _, err := l.DomainListAllCheckpoints(d, 1, 0)
		for _, k := range cs {
			checkpoints = append(checkpoints, k.Name)
		}
		return err
	})
	return snapshots, checkpoints, err
}

// Capacity returns the bytes that the guest sees of a disk.
func (c *Conn) Capacity(ctx context.Context, name, target string) (size uint64, err error) {
	err = c.onDomain(ctx, "get the size of "+target+" of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) (err error) {
		_ = (&Session{c, l, d}).awaitMonitor() // fails if the domain is off
		_, size, _, err = l.DomainGetBlockInfo(d, target, 0)
		return err
	})
	return size, err
}

// PathOf returns the file or device that s names, which need not exist. It returns "" if s is
// neither, or is a volume of a pool that is not defined.
func (c *Conn) PathOf(ctx context.Context, s *libvirtxml.DomainDiskSource) (path string, err error) {
	switch {
	case s == nil:
	case s.File != nil:
		path = s.File.File
	case s.Block != nil:
		path = s.Block.Dev
	case s.Volume != nil && s.Volume.Volume != "":
		err = c.call(ctx, "find volume", s.Volume.Volume, func(l *golibvirt.Libvirt) error {
			pool, err := l.StoragePoolLookupByName(s.Volume.Pool)
			if hasCode(err, golibvirt.ErrNoStoragePool) {
				return nil
			} else if err != nil {
				return err
			}
			volume, err := l.StorageVolLookupByName(pool, s.Volume.Volume)
			if err == nil {
				path, err = l.StorageVolGetPath(volume)
				return err
			}
			if !hasCode(err, golibvirt.ErrOperationInvalid) && !hasCode(err, golibvirt.ErrNoStorageVol) {
				return err
			}
			// The pool is stopped, or has not been refreshed since the volume was made.
			if path, err = poolPath(l, pool); path != "" {
				path = filepath.Join(path, s.Volume.Volume)
			}
			return err
		})
	}
	if !strings.HasPrefix(path, "/") { // a volume of a pool on the network
		path = ""
	}
	return path, err
}

// PoolPaths returns the folders of the host's storage pools, including stopped ones.
func (c *Conn) PoolPaths(ctx context.Context) (paths []string, err error) {
	err = c.call(ctx, "list", "storage pools", func(l *golibvirt.Libvirt) error {
		pools, _, _ := l.ConnectListAllStoragePools(1, 0) // the host may have no storage driver
		for _, pool := range pools {
			path, err := poolPath(l, pool)
			if err != nil && !hasCode(err, golibvirt.ErrNoStoragePool) {
				return err
			}
			paths = append(paths, path)
		}
		return nil
	})
	return paths, err
}

func poolPath(l *golibvirt.Libvirt, pool golibvirt.StoragePool) (string, error) {
	text, err := l.StoragePoolGetXMLDesc(pool, 0)
	if err != nil {
		return "", err
	}
	parsed := libvirtxml.StoragePool{Target: &libvirtxml.StoragePoolTarget{}}
	err = parsed.Unmarshal(text)
	return parsed.Target.Path, err
}

package proxmox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// activateScript is needed because pvesm has no command that activates a volume.
const activateScript = `PVE::Cluster::cfs_update(); PVE::Storage::activate_volumes(PVE::Storage::config(), [@ARGV])`

// PathOf returns the file or device that s names, which need not exist. It returns "" if s is
// neither, or is a volume of a storage that is not defined.
func (c *Conn) PathOf(ctx context.Context, s *libvirtxml.DomainDiskSource) (string, error) {
	address, err := c.address(ctx, s)
	if !strings.HasPrefix(address, "/") {
		address = ""
	}
	return address, err
}

// Activate makes the volume of a VM that is off accessible. It returns a path, or an address that begins with "rbd:".
func (c *Conn) Activate(ctx context.Context, s *libvirtxml.DomainDiskSource) (address string, _ error) {
	address, err := c.address(ctx, s)
	if err != nil || strings.HasPrefix(address, "rbd:") {
		return address, err
	}
	if !strings.HasPrefix(address, "/") {
		return "", &redoubt.Error{Op: "open volume", Object: libvirt.Address(s), Hint: "check the storage with pvesm status",
			Err: fmt.Errorf("its storage is not defined, or provides neither a file, a block device nor an RBD image: %w", redoubt.ErrInvalid)}
	}
	if _, err = os.Stat(address); errors.Is(err, fs.ErrNotExist) && s.Volume != nil {
		if _, err = c.Run(ctx, "perl", "-MPVE::Cluster", "-MPVE::Storage", "-e", activateScript, "--", volumeID(s)); err == nil {
			_, err = os.Stat(address)
		}
	}
	if err != nil {
		return "", &redoubt.Error{Op: "activate volume", Object: libvirt.Address(s), Err: err}
	}
	return address, nil
}

func volumeID(s *libvirtxml.DomainDiskSource) string { return s.Volume.Pool + ":" + s.Volume.Volume }

// address returns what pvesm path prints, which is cached until storage.cfg changes.
func (c *Conn) address(ctx context.Context, s *libvirtxml.DomainDiskSource) (string, error) {
	if s == nil || s.Volume == nil {
		return libvirt.Address(s), nil
	}
	storage, _, err := c.read("storage.cfg")
	if err != nil {
		return "", err
	}
	id := volumeID(s)
	c.mu.Lock()
	if c.storage != storage {
		c.storage, c.paths = storage, map[string]string{}
	}
	paths := c.paths
	address, known := paths[id]
	c.mu.Unlock()
	if known || strings.HasPrefix(id, "-") {
		return address, nil
	}
	out, err := c.Run(ctx, "pvesm", "path", id)
	defined := s.Volume.Pool == "local" || section(storage, "", s.Volume.Pool) != nil
	if err != nil && (defined || ctx.Err() != nil) {
		return "", err
	} else if err == nil {
		address = strings.TrimSpace(string(out))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	paths[id] = address
	return address, nil
}

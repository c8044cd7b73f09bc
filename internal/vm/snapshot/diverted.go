package snapshot

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// divertedDisk describes a disk of the running domain that uses another image than libvirt would open
// for it, or returns "".
func (m *Machine) divertedDisk(ctx context.Context, d *domain) (string, error) {
	devices, err := m.foreignDevices(ctx, d)
	if err != nil {
		return "", err
	}
	for name, k := range d.disks {
		for _, device := range devices {
			if k.Alias != nil && slices.Contains(strings.Split(device.Path, "/"), k.Alias.Name) {
				return fmt.Sprintf("disk %s was switched to %s through QEMU's monitor, so its later writes are not replicated", name, device.Inserted.File), nil
			}
		}
		if open := d.nodes.files(k.Source.Index); k.Source.Volume != nil && len(open) > 0 {
			next, err := m.o.Libvirt.PathOf(ctx, k.Source)
			if err != nil {
				return "", err
			}
			if areDifferentFiles(open[0], next) {
				return fmt.Sprintf("the storage pool of disk %s was changed, so the VM runs on %s but would start on %s", name, open[0], next), nil
			}
		}
	}
	return "", nil
}

// foreignDevices returns the devices whose image libvirt has not opened.
func (m *Machine) foreignDevices(ctx context.Context, d *domain) (devices []blockDevice, err error) {
	if !slices.ContainsFunc(d.nodes, isForeignImage) {
		return nil, nil
	}
	err = m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) error { return s.QMP("query-block", nil, &devices) })
	return slices.DeleteFunc(devices, func(b blockDevice) bool { return !isForeignImage(b.Inserted) }), err
}

func isForeignImage(n *node) bool {
	jobFilters := []string{"backup-top", "commit_top", "copy-before-write", "copy-on-read", "mirror_top"}
	return n != nil && !strings.HasPrefix(n.Name, "libvirt-") && !slices.Contains(jobFilters, n.Driver)
}

// areDifferentFiles is false unless both files exist.
func areDifferentFiles(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && !os.SameFile(first, second)
}

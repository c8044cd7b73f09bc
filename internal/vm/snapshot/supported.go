package snapshot

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// minIOThreadQEMU is the first release whose NBD server closes connections in the main thread. QEMU
// 7.2 aborts when a client disconnects from a disk that has an I/O thread.
const minIOThreadQEMU libvirt.Version = 9_000_000

// CheckSupported returns an error if a cut could crash the domain's QEMU: the one that is running,
// or else the one that it would start with. It needs only the options Libvirt and UUID.
func (m *Machine) CheckSupported(ctx context.Context) error {
	var threads []struct{}
	var running struct {
		QEMU struct{ Major libvirt.Version }
	}
	err := m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) error {
		if err := s.QMP("query-iothreads", nil, &threads); err != nil || len(threads) == 0 {
			return err
		}
		return s.QMP("query-version", nil, &running)
	})
	hasThreads, version := len(threads) > 0, running.QEMU.Major*1_000_000
	if errors.Is(err, redoubt.ErrState) {
		hasThreads, version, err = m.nextQEMU(ctx)
	}
	if err != nil || !hasThreads || version >= minIOThreadQEMU {
		return err
	}
	return &redoubt.Error{Op: "use snapshot capture for VM", Object: m.o.UUID.String(),
		Err:  fmt.Errorf("the VM has I/O threads, and with those a snapshot can crash QEMU before version %s", minIOThreadQEMU),
		Hint: "upgrade QEMU or remove <iothreads> from the VM's definition, and restart the VM; or use --capture continuous"}
}

func (m *Machine) nextQEMU(ctx context.Context) (hasThreads bool, _ libvirt.Version, _ error) {
	d, err := m.o.Libvirt.Find(ctx, m.o.UUID)
	if err != nil {
		return false, 0, err
	}
	v, err := m.o.Libvirt.Versions(ctx)
	return d.Config.IOThreads > 0, v.QEMU, err
}

// trackable reports whether QEMU sees all writes to a disk, and its data may be in a scratch file.
func trackable(k libvirtxml.DomainDisk) bool {
	encrypted := k.Encryption != nil || k.Source.Encryption != nil
	return k.Shareable == nil && k.Device != "lun" && !encrypted
}

// Limits describes what cuts of this many disks cannot prevent with the given libvirt and QEMU.
func Limits(v libvirt.Versions, disks int) []string {
	limits := []string{fmt.Sprintf("libvirt %s does not set QEMU's on-cbw-error: if the file system of libvirt.scratch_dir fails, "+
		"the guest's writes can fail until Redoubt has ended the snapshot", v.Libvirt)}
	if !v.UndoesBackupsSafely() {
		limits = append(limits, fmt.Sprintf("libvirt %s can, rarely, crash if another program's backup fails to begin or a disk is resized: "+
			"upgrade to 10.8, or pause the group before virsh blockresize", v.Libvirt))
	}
	if disks > 1 {
		limits = append(limits, fmt.Sprintf(`libvirt %s may log the harmless error "NBD server not running" after each snapshot, for every disk but one`, v.Libvirt))
	}
	if v.QEMU != 0 && v.QEMU < minIOThreadQEMU {
		limits = append(limits, fmt.Sprintf("QEMU %s cannot take snapshots safely if you add <iothreads> to the VM: that needs %s", v.QEMU, minIOThreadQEMU))
	}
	return limits
}

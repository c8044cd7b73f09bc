package libvirt

import (
	"context"
	"fmt"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// Version is a release of libvirt or QEMU: major * 1,000,000 + minor * 1,000 + micro.
type Version uint64

func (v Version) String() string { return fmt.Sprintf("%d.%d", v/1_000_000, v/1000%1000) }

// The oldest supported releases. libvirt 8.0 added copies with synchronous writes. QEMU 6.2 is
// the release that distributions ship with it; older ones lack parts of the QMP commands used here.
const (
	MinLibvirt Version = 8_000_000
	MinQEMU    Version = 6_002_000
)

// Versions are the releases that a host has installed. QEMU is 0 if libvirt cannot find one.
type Versions struct{ Libvirt, QEMU Version }

// Versions returns the releases that the host has installed.
func (c *Conn) Versions(ctx context.Context) (v Versions, err error) {
	err = c.call(ctx, "get the version of", "libvirt", func(l *golibvirt.Libvirt) (err error) {
		v, err = versions(l)
		return err
	})
	return v, err
}

func versions(l *golibvirt.Libvirt) (Versions, error) {
	libvirt, err := l.ConnectGetLibVersion()
	if err != nil {
		return Versions{}, err
	}
	qemu, _ := l.ConnectGetVersion() // fails if there is no emulator for the host's own architecture
	return Versions{Version(libvirt), Version(qemu)}, nil
}

// Check returns an error if libvirt or QEMU is older than Redoubt supports.
func (v Versions) Check() error {
	switch {
	case v.Libvirt < MinLibvirt:
		return fmt.Errorf("libvirt %s is too old: Redoubt needs %s or newer", v.Libvirt, MinLibvirt)
	case v.QEMU != 0 && v.QEMU < MinQEMU:
		return fmt.Errorf("QEMU %s is too old: Redoubt needs %s or newer", v.QEMU, MinQEMU)
	}
	return nil
}

// CopiesUnderLoad reports whether a live copy makes progress while the guest has writes in flight.
func (v Versions) CopiesUnderLoad() bool { return v.QEMU == 0 || v.QEMU >= 7_002_000 }

// HasReconnect reports whether libvirt knows the <reconnect> element of NBD disks. Older releases
// drop it from a definition.
func (v Versions) HasReconnect() bool { return v.Libvirt >= 9_002_000 }

// HasRawNodes reports whether libvirt gives a raw disk a format node in QEMU, which KeepHoles needs.
func (v Versions) HasRawNodes() bool { return v.Libvirt < 9_010_000 || v.QEMU < 9_000_000 }

// UndoesBackupsSafely reports whether libvirt locks QEMU's monitor while it undoes a backup that has failed to begin.
func (v Versions) UndoesBackupsSafely() bool { return v.Libvirt >= 10_008_000 }

package virt

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// NewLoopDisk creates an empty loop device that lasts until the test ends.
func (h *Host) NewLoopDisk(name string, size int64) Disk {
	h.t.Helper()
	return h.AttachLoop(h.NewDisk(name, "raw", size).Path)
}

// AttachLoop attaches a raw image to a loop device until the test ends.
func (h *Host) AttachLoop(image string) Disk {
	h.t.Helper()
	loop := strings.TrimSpace(h.Run("losetup", "--find", "--show", image))
	f, err := os.Open(loop)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() {
		if err := errors.Join(resetOwner(loop), f.Close()); err != nil {
			h.t.Error(err)
		}
	})
	h.Run("losetup", "--detach", loop) // takes effect at the last close

	if err := resetOwner(loop); err != nil { // an earlier test may have been killed
		h.t.Fatal(err)
	}
	return Disk{Path: loop, Format: "raw", Block: true}
}

// resetOwner gives a device back to root. libvirt counts a device's users in attributes of its node, which all
// tests share. The count outlasts a killed libvirtd, and makes the next one refuse the device as "already in use".
func resetOwner(device string) error {
	for _, name := range []string{"dac", "ref_dac", "timestamp_dac"} {
		err := unix.Removexattr(device, "trusted.libvirt.security."+name)
		if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
			return &os.PathError{Op: "removexattr", Path: device, Err: err}
		}
	}
	return os.Chown(device, 0, 0)
}

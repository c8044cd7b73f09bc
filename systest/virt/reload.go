package virt

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// ReloadDuringDefine calls start, which must cause a new definition of the domain without waiting
// for it. It reloads libvirtd after that has accepted the definition, but before it has saved it.
func (h *Host) ReloadDuringDefine(domain string, start func()) {
	h.t.Helper()
	// libvirtd saves to this file first, and a lease makes it wait.
	f, err := os.OpenFile(h.Path("/etc/libvirt/qemu/"+domain+".xml.new"), os.O_RDONLY|os.O_CREATE, 0o600)
	h.must(err)
	defer f.Close()
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	h.must(err)
	start()
	h.Until("a new definition", func() error {
		lease, err := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0)
		if err == nil && lease != unix.F_UNLCK {
			return errors.New("libvirtd has not opened the file")
		}
		return err
	})
	h.must(h.libvirtd.Process.Signal(unix.SIGHUP))
	time.Sleep(time.Second) // for the reload to read the old file
}

package virt

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// Migrate moves a running domain to another host, with further flags of virsh migrate. All hosts
// see the same files, but libvirt takes them for local storage and so needs --unsafe.
func (h *Host) Migrate(domain string, to *Host, flags ...string) {
	h.t.Helper()
	dir, err := os.MkdirTemp(to.Dir, "migration")
	h.must(err)
	h.must(os.Chmod(dir, 0o777)) // QEMU creates the socket
	h.Virsh(append([]string{"migrate", "--live", "--unsafe", domain, "qemu+unix:///system?socket=" + to.Socket,
		"--migrateuri", "unix://" + filepath.Join(dir, "socket")}, flags...)...)
}

// Crash kills every process of the host, including those started with In, and clears libvirt's
// runtime state. Unlike a power cut, it loses no data in the page cache.
func (h *Host) Crash() {
	h.t.Helper()
	h.signalAll(syscall.SIGSTOP) // so that none reacts to the end of another
	h.Until("the end of the host's processes", func() error {
		if n := h.signalAll(syscall.SIGKILL); n > 0 {
			return fmt.Errorf("%d are left", n)
		}
		return nil
	})
	h.KillLibvirtd()
	h.Run("rm", "-rf", "/run/libvirt")
}

// Boot starts libvirt again after Crash.
func (h *Host) Boot() {
	h.t.Helper()
	h.Run("virtlogd", "--daemon")
	h.StartLibvirtd()
}

// Processes returns the IDs of the processes that run on the host.
func (h *Host) Processes() (pids []int) {
	h.t.Helper()
	namespace, err := os.Readlink("/proc/" + h.holder + "/ns/mnt")
	h.must(err)
	entries, err := os.ReadDir("/proc")
	h.must(err)
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if its, _ := os.Readlink("/proc/" + e.Name() + "/ns/mnt"); err == nil && its == namespace && e.Name() != h.holder {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (h *Host) signalAll(sig syscall.Signal) int {
	pids := h.Processes()
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // it may have exited
	}
	return len(pids)
}

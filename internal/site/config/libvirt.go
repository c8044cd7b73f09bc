package config

import (
	"cmp"
	"fmt"
	"time"
)

// Libvirt says how the daemon deals with the virtual machines of its host. Its zero value
// suits libvirt as distributions install it.
type Libvirt struct {
	Socket   string   `yaml:"socket"`           // Unix socket of libvirt. If unset, the usual socket of libvirtd or virtqemud is used.
	Group    string   `yaml:"group"`            // Unix group of QEMU, which may use the VMs' disk sockets. If unset: libvirt-qemu or qemu.
	TPM      string   `yaml:"tpm_dir"`          // Directory in which libvirt keeps the state of emulated TPMs.
	Shutdown Duration `yaml:"shutdown_timeout"` // Time a VM gets to shut down in a planned failover or failback, 1s to 9m; 0s means the default.

	Scratch string   `yaml:"scratch_dir"` // Local directory for the blocks that a guest overwrites while snapshot capture reads its disks. QEMU must be able to reach it.
	Cluster []string `yaml:"cluster"`     // Names of the hosts between which VMs with snapshot capture may move. Set the same list on all of them.

	AllowRemoteProtect bool `yaml:"allow_remote_protect"` // Let the secondary site and its operators protect this host's VMs, from the console or with `redoubt vm protect --host`.
}

// TPMDir returns where libvirt keeps the state of emulated TPMs.
func (l Libvirt) TPMDir() string { return cmp.Or(l.TPM, "/var/lib/libvirt/swtpm") }

// ScratchDir returns where snapshot capture keeps its scratch files. The default is outside
// data_dir, which QEMU cannot enter.
func (l Libvirt) ScratchDir() string { return cmp.Or(l.Scratch, "/var/lib/libvirt/redoubt-scratch") }

// ShutdownTimeout returns how long a guest has to shut down for a planned failover or a failback.
func (l Libvirt) ShutdownTimeout() time.Duration {
	return cmp.Or(time.Duration(l.Shutdown), 5*time.Minute)
}

func (k *checker) libvirt(l Libvirt) {
	if l.Socket != "" {
		k.path("libvirt.socket", l.Socket)
	}
	k.path("libvirt.tpm_dir", l.TPMDir())
	k.path("libvirt.scratch_dir", l.ScratchDir())
	seen := map[string]string{}
	for i, name := range l.Cluster {
		at := fmt.Sprintf("libvirt.cluster[%d]", i)
		k.CheckName(at, "host", name)
		k.CheckUnique(seen, name, at)
	}
	if t := l.ShutdownTimeout(); t < time.Second || t > 9*time.Minute {
		k.Add("libvirt.shutdown_timeout", "is not between 1s and 9m", "a planned failover waits only ten minutes for the host; shut down a slower VM before the failover")
	}
}

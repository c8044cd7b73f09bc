package config

import (
	"cmp"
	"time"
)

// Libvirt says how the daemon deals with the virtual machines of its host. Its zero value
// suits libvirt as distributions install it.
type Libvirt struct {
	Socket   string   `yaml:"socket"` // empty: that of libvirtd or virtqemud, at its usual place
	Group    string   `yaml:"group"`  // name or number of a group that QEMU runs in; empty: the distribution's
	TPM      string   `yaml:"tpm_dir"`
	Shutdown Duration `yaml:"shutdown_timeout"`
}

// TPMDir returns where libvirt keeps the state of emulated TPMs.
func (l Libvirt) TPMDir() string { return cmp.Or(l.TPM, "/var/lib/libvirt/swtpm") }

// ShutdownTimeout returns how long a guest has to shut down for a planned failover or a failback.
func (l Libvirt) ShutdownTimeout() time.Duration {
	return cmp.Or(time.Duration(l.Shutdown), 5*time.Minute)
}

func (k *checker) libvirt(l Libvirt) {
	if l.Socket != "" {
		k.path("libvirt.socket", l.Socket)
	}
	k.path("libvirt.tpm_dir", l.TPMDir())
	if t := l.ShutdownTimeout(); t < time.Second || t > 9*time.Minute {
		k.add("libvirt.shutdown_timeout", "is not between 1s and 9m", "a planned failover waits ten minutes for its source: shut a slower guest down before")
	}
}

package config

import "time"

// Libvirt says how the daemon deals with the virtual machines of its host.
type Libvirt struct {
	Socket string `yaml:"socket"`  // empty: that of libvirtd or virtqemud, at its usual place
	Group  string `yaml:"group"`   // name or number of a group that QEMU runs in; empty: the distribution's
	TPMDir string `yaml:"tpm_dir"` // where libvirt keeps the state of emulated TPMs
	// ShutdownTimeout is how long a guest has to shut down for a planned failover or a failback.
	ShutdownTimeout Duration `yaml:"shutdown_timeout"`
}

func (k *checker) libvirt(l Libvirt) {
	if l.Socket != "" {
		k.path("libvirt.socket", l.Socket)
	}
	k.path("libvirt.tpm_dir", l.TPMDir)
	if time.Duration(l.ShutdownTimeout) < time.Second {
		k.add("libvirt.shutdown_timeout", "is less than a second", "a guest needs time to shut down, such as 5m")
	}
}

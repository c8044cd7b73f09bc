package config

import "fmt"

// Runner makes the daemon start machines for a secondary site of which it is no node.
type Runner struct {
	Targets []string `yaml:"targets"` // HOST:PORT of secondary nodes, of which one must be reachable.
}

func (k *checker) runner(c *Config) {
	if c.Source != nil || c.Target != nil {
		k.Add("runner", "cannot be combined with source or target", "on a secondary node, remove the runner section: a node with libvirt already starts VMs for tests and failovers. On a protected host, move the section to the configuration of a second redoubtd")
	}
	if len(c.Runner.Targets) == 0 {
		k.Add("runner.targets", "is missing", "list the secondary nodes as HOST:PORT")
	}
	for i, addr := range c.Runner.Targets {
		k.hostPort(fmt.Sprintf("runner.targets[%d]", i), addr, true)
	}
}

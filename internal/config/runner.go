package config

import "fmt"

// Runner makes the daemon start machines for a secondary site of which it is no node.
type Runner struct {
	Targets []string `yaml:"targets"` // HOST:PORT of master targets; any one that answers is enough
}

func (k *checker) runner(c *Config) {
	if c.Source != nil || c.Target != nil {
		k.add("runner", "is given with another role", "a master target that has libvirt is a runner without it; a source needs a second daemon")
	}
	if len(c.Runner.Targets) == 0 {
		k.add("runner.targets", "is missing", "HOST:PORT of master targets")
	}
	for i, addr := range c.Runner.Targets {
		k.hostPort(fmt.Sprintf("runner.targets[%d]", i), addr, true)
	}
}

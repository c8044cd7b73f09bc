package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// Relay makes the daemon store and forward what the hosts of its site ship.
type Relay struct {
	Targets []string `yaml:"targets"` // HOST:PORT of master targets; any one that answers is enough
	Room    Size     `yaml:"room"`    // bound on the spools of all groups; 0: the file system's
	Limit   string   `yaml:"limit"`   // see ParseLimit; empty: none
}

// RelayDir returns the folder of a relay's spools.
func (c *Config) RelayDir() string { return filepath.Join(c.DataDir, "relay") }

func (k *checker) relay(r *Relay) {
	if len(r.Targets) == 0 {
		k.add("relay.targets", "is missing", "HOST:PORT of master targets")
	}
	for i, addr := range r.Targets {
		if key := fmt.Sprintf("relay.targets[%d]", i); strings.HasPrefix(addr, netmux.RelayPrefix) {
			k.add(key, "names a relay", "a relay delivers to master targets only")
		} else {
			k.hostPort(key, addr, true)
		}
	}
	if r.Room != 0 {
		k.size("relay.room", r.Room, MiB, 1<<20*GiB)
	}
	if _, err := parseLimit(r.Limit); err != nil {
		k.add("relay.limit", err.Error(), limitHint)
	}
}

package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// Relay makes the daemon store and forward what the hosts of its site ship.
type Relay struct {
	Targets []string `yaml:"targets"` // HOST:PORT of secondary nodes, of which one must be reachable.
	Room    Size     `yaml:"room"`    // Size limit of the writes queued in DATA_DIR/relay, at least 1MiB. If unset, they can fill the file system.
	Limit   string   `yaml:"limit"`   // Bandwidth limit for all of the relay's hosts together, in the form of `link.limit`.
}

// RelayDir returns the folder of a relay's spools.
func (c *Config) RelayDir() string { return filepath.Join(c.DataDir, "relay") }

func (k *checker) relay(r *Relay) {
	if len(r.Targets) == 0 {
		k.Add("relay.targets", "is missing", "list the secondary nodes as HOST:PORT")
	}
	for i, addr := range r.Targets {
		if key := fmt.Sprintf("relay.targets[%d]", i); strings.HasPrefix(addr, netmux.RelayPrefix) {
			k.Add(key, "names a relay", "a relay can forward only to secondary nodes")
		} else {
			k.hostPort(key, addr, true)
		}
	}
	if r.Room != 0 {
		k.size("relay.room", r.Room, MiB, 1<<20*GiB)
	}
	if _, err := parseLimit(r.Limit); err != nil {
		k.Add("relay.limit", err.Error(), limitHint)
	}
}

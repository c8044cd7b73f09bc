package groups

import (
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Paths of the host that no configuration changes.
const (
	StateDir = "/var/lib/redoubt-devices"
	Fstab    = "/etc/fstab"
)

// Host returns where the groups of this host are remembered. The folder for devices, and
// for the spare list of groups, is none of data_dir: it shall be there when that is not mounted.
func Host(c *config.Config) source.Config {
	return source.Config{DataDir: c.DataDir, DeviceTraces: StateDir, Fstab: Fstab}
}

// Check returns what would keep groups from being opened on this host, other than
// those passed over: groups of the configuration, and those that commands have made.
func Check(c *config.Config, over ...string) error {
	if c.Source == nil {
		return nil
	}
	return check(c, Host(c), over)
}

func check(c *config.Config, host source.Config, over []string) error {
	r, _ := load(c, host)
	all := []error{r.unread, r.clashes}
	for _, rec := range r.groups() {
		if slices.Contains(over, rec.Name) {
			continue
		}
		g := r.resolve(rec)
		err := host.Check(g.source())
		if !rec.inFile { // a new run_dir may be too long for it
			err = errors.Join(err, valid(c, g.config), checkScripts(g.config))
		}
		if err != nil {
			all = append(all, &redoubt.Error{Op: "check group", Object: rec.Name, Err: err})
		}
	}
	return errors.Join(all...)
}

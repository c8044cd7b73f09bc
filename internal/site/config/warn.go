package config

import (
	"fmt"
	"path/filepath"
	"regexp"
)

// passing are names that the kernel gives out anew at each start of the host.
var passing = regexp.MustCompile(`^/dev/(sd|vd|xvd|hd)[a-z]+[0-9]*$|^/dev/(nvme[0-9]+n|mmcblk|dm-|loop|nbd|zd)[0-9]+(p[0-9]+)?$`)

// Warnings returns what is allowed and may do harm all the same, for an operator.
func (c *Config) Warnings() (out []string) {
	out = append(c.missingFolders(), c.largeJournals()...)
	if c.Source == nil {
		return out
	}
	if c.Target != nil {
		out = append(out, "the configuration has both a source and a target section, but a certificate has only one role, and the secondary site accepts disks only from a daemon whose certificate has the role source: run a second redoubtd for the source section, with its own configuration, name, certificate, data_dir and run_dir")
	}
	for i, g := range c.Source.Groups {
		for k, d := range g.Disks {
			if !passing.MatchString(d.Path) {
				continue
			}
			stays := "a name in /dev/disk/by-id, or in /dev/disk/by-path if the disk has no ID"
			if alias := aliasOf("/dev/disk", d.Path); alias != "" {
				stays = alias
			}
			out = append(out, fmt.Sprintf("source.groups[%d].disks[%d].path: %s may refer to a different disk after a reboot: use %s", i, k, d.Path, stays))
		}
	}
	return out
}

// aliasOf returns a name of the device that stays, from the folder in which udev keeps
// them: its own, or that of its place on the bus; empty if it has none.
func aliasOf(names, dev string) string {
	for _, kind := range []string{"by-id", "by-path"} {
		all, _ := filepath.Glob(filepath.Join(names, kind, "*")) // an error is that of the pattern
		for _, n := range all {
			if to, err := filepath.EvalSymlinks(n); err == nil && to == dev {
				return n
			}
		}
	}
	return ""
}

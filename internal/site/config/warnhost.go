package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// missingFolders names the folders of scripts that are not on this host.
func (c *Config) missingFolders() (out []string) {
	look := func(key, path string) {
		if path == "" {
			return
		}
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			out = append(out, fmt.Sprintf("%s: %s does not exist", key, path))
		}
	}
	look("scripts", c.Scripts)
	if c.Source != nil {
		for i, g := range c.Source.Groups {
			look(fmt.Sprintf("source.groups[%d].hooks.scripts", i), g.Hooks.Scripts)
		}
	}
	if c.Target != nil {
		look("target.checks.scripts", c.Target.Checks.Scripts)
	}
	return out
}

// largeJournals names the journals that can never be as large as they may become.
func (c *Config) largeJournals() (out []string) {
	if c.Source == nil {
		return nil
	}
	sum := map[uint64]Size{} // of the journals on a file system, by device
	for i, g := range c.Source.Groups {
		device, room, ok := fileSystemOf(g.Journal.Dir)
		if !ok {
			continue
		}
		sum[device] += g.Journal.Max
		if all := sum[device]; all > room {
			with := ""
			if all > g.Journal.Max {
				with = fmt.Sprintf(", or %s together with the journals of the groups listed before it,", roughly(all))
			}
			out = append(out, fmt.Sprintf("source.groups[%d].journal.max: %s%s exceeds the size of the file system that holds %s: %s", i, g.Journal.Max, with, g.Journal.Dir, roughly(room)))
		}
	}
	return out
}

// fileSystemOf returns the device and the size of the file system on which path lies,
// or will lie when it is made.
func fileSystemOf(path string) (device uint64, size Size, ok bool) {
	for {
		var at unix.Stat_t
		var on unix.Statfs_t
		err := errors.Join(unix.Stat(path, &at), unix.Statfs(path, &on))
		if err == nil {
			return at.Dev, Size(on.Blocks) * Size(on.Bsize), on.Blocks > 0
		}
		if path == filepath.Dir(path) || !errors.Is(err, fs.ErrNotExist) {
			return 0, 0, false
		}
		path = filepath.Dir(path)
	}
}

// roughly cuts a size to whole MiB.
func roughly(s Size) Size { return s / MiB * MiB }

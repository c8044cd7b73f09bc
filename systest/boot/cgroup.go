package boot

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// Where the hierarchies are mounted: cgroup2 alone, or next to systemd's copy of it.
const (
	unified = "/sys/fs/cgroup"
	hybrid  = unified + "/unified"
	legacy  = unified + "/systemd"
)

// cgroup is the folder of one machine's control group. Machines that shared one would
// take each other's services for their own.
type cgroup string

// newCgroup makes one below that of this process, whose limits go on to hold.
func newCgroup() (cgroup, error) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	mount := unified
	if _, err := os.Stat(hybrid); err == nil {
		mount = hybrid
	}
	for line := range strings.Lines(string(groups)) {
		if own, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			dir, err := os.MkdirTemp(filepath.Join(mount, own), "redoubt-")
			if err == nil {
				err = os.Chmod(dir, 0o755)
			}
			return cgroup(dir), err
		}
	}
	return "", errors.New("this process is in no cgroup2")
}

// remove takes the group away, as far as no process is left in it.
func (c cgroup) remove() {
	removeFolders(string(c))
	if rest, ok := strings.CutPrefix(string(c), hybrid); ok {
		removeFolders(legacy + rest)
	}
}

func removeFolders(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeFolders(filepath.Join(dir, e.Name()))
		}
	}
	_ = os.Remove(dir)
}

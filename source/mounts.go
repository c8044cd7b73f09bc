package source

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// unmounted returns a mount point of Config.Fstab, at or above one of paths, that
// nothing is mounted on; empty if there is none, or that cannot be told.
func (c *Config) unmounted(paths ...string) string {
	if c.Fstab == "" {
		return ""
	}
	fstab, _ := os.ReadFile(c.Fstab)
	mounts, err := sysfs.Mounts()
	if err != nil {
		return ""
	}
	for _, p := range paths {
		for _, p := range []string{p, resolved(p)} {
			if at := missingMount(string(fstab), mounts, p); at != "" {
				return at
			}
		}
	}
	return ""
}

// resolved follows the links in path, as far as it is there.
func resolved(path string) string {
	to, err := filepath.EvalSymlinks(path)
	if err != nil && path != filepath.Dir(path) {
		return filepath.Join(resolved(filepath.Dir(path)), filepath.Base(path))
	}
	return to
}

// missingMount is unmounted for one path and the text of fstab(5).
func missingMount(fstab string, mounts []sysfs.Mount, path string) string {
	there := mountPoints(mounts)
	for line := range strings.Lines(fstab) {
		f := strings.Fields(line)
		if len(f) < 3 || strings.HasPrefix(f[0], "#") || !filepath.IsAbs(f[1]) {
			continue
		}
		at := filepath.Clean(sysfs.Unescape(f[1]))
		abovePath := at != "/" && strings.HasPrefix(path+"/", at+"/")
		if abovePath && !there[at] && !there[resolved(at)] {
			return at
		}
	}
	return ""
}

// mountPoints returns where something is mounted. A folder that is mounted on itself,
// as systemd does for a service, shows what is there without it, and does not count.
func mountPoints(mounts []sysfs.Mount) map[string]bool {
	byID := map[string]sysfs.Mount{}
	for _, m := range mounts {
		byID[m.ID] = m
	}
	there := map[string]bool{}
	for _, m := range mounts {
		p, ok := byID[m.Parent]
		below, _ := strings.CutPrefix(m.Point, strings.TrimSuffix(p.Point, "/"))
		if !ok || m.Number != p.Number || m.Root != filepath.Join(p.Root, below) {
			there[m.Point] = true
		}
	}
	return there
}

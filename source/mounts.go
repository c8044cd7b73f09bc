package source

import (
	"os"
	"path/filepath"
	"strings"
)

// unmounted returns a mount point of Config.Fstab, at or above one of paths, that
// nothing is mounted on; empty if there is none, or that cannot be told.
func (c *Config) unmounted(paths ...string) string {
	if c.Fstab == "" {
		return ""
	}
	fstab, _ := os.ReadFile(c.Fstab)
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return ""
	}
	for _, p := range paths {
		for _, p := range []string{p, resolved(p)} {
			if at := missingMount(string(fstab), string(mounts), p); at != "" {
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

// missingMount is unmounted for one path and the texts of fstab(5) and mountinfo, see proc(5).
func missingMount(fstab, mountinfo, path string) string {
	there := mountPoints(mountinfo)
	for line := range strings.Lines(fstab) {
		f := strings.Fields(line)
		if len(f) < 3 || strings.HasPrefix(f[0], "#") || !filepath.IsAbs(f[1]) {
			continue
		}
		at := filepath.Clean(unescape(f[1]))
		abovePath := at != "/" && strings.HasPrefix(path+"/", at+"/")
		if abovePath && !there[at] && !there[resolved(at)] {
			return at
		}
	}
	return ""
}

// mountPoints returns where something is mounted. A folder that is mounted on itself,
// as systemd does for a service, shows what is there without it, and does not count.
func mountPoints(mountinfo string) map[string]bool {
	type mount struct{ parent, device, root, point string }
	all := map[string]mount{}
	for line := range strings.Lines(mountinfo) {
		if f := strings.Fields(line); len(f) > 4 {
			all[f[0]] = mount{f[1], f[2], unescape(f[3]), unescape(f[4])}
		}
	}
	there := map[string]bool{}
	for _, m := range all {
		p, ok := all[m.parent]
		below, _ := strings.CutPrefix(m.point, strings.TrimSuffix(p.point, "/"))
		if !ok || m.device != p.device || m.root != filepath.Join(p.root, below) {
			there[m.point] = true
		}
	}
	return there
}

// unescape reads a path of fstab or mountinfo.
func unescape(path string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(path)
}

package groups

import (
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// claims says which group has a name, a disk, a port or a journal's folder.
type claims map[string]string

// take notes what g has, and refuses it if a group has some of that already.
func (c claims) take(g config.Group) (err error) {
	claim := func(key, what string) {
		if other, taken := c[key]; !taken {
			c[key] = g.Name
		} else if err == nil {
			err = &redoubt.Error{Op: "check group", Object: g.Name, Err: fmt.Errorf("%s belongs to group %s: %w", what, other, redoubt.ErrExists),
				Hint: "run `redoubt config show` to see where each group is defined"}
		}
	}
	claim("name "+g.Name, "the group's name")
	claim("journal "+filepath.Clean(g.Journal.Dir), g.Journal.Dir)
	if addr := g.NBD.Listen; addr != "" && !strings.HasSuffix(addr, ":0") {
		claim("port "+addr, addr)
	}
	for _, d := range g.Disks {
		if !d.Captured() {
			claim(behind(d.Path), d.Path)
		}
	}
	if g.Capture.Server {
		claim("server", "this server")
	}
	if id := g.Capture.VM; id != "" {
		claim("vm "+id, "the VM with the UUID "+id)
	}
	return err
}

// behind is the same for all paths that lead to one file or device.
func behind(path string) string {
	var st unix.Stat_t
	switch {
	case unix.Stat(path, &st) != nil:
		return filepath.Clean(path)
	case st.Mode&unix.S_IFMT == unix.S_IFBLK:
		return fmt.Sprint("device ", st.Rdev)
	}
	return fmt.Sprint("file ", st.Dev, st.Ino)
}

// within reports whether path is dir or lies below it, as written or with links followed.
func within(dir, path string) bool {
	below := func(dir, path string) bool { return strings.HasPrefix(path+"/", dir+"/") }
	realDir, err := filepath.EvalSymlinks(dir)
	realPath, _ := filepath.EvalSymlinks(path)
	return below(filepath.Clean(dir), filepath.Clean(path)) || err == nil && below(realDir, realPath)
}

// checkPlaces refuses disks and journals in folders that go when a group is deleted.
func checkPlaces(c *config.Config, g config.Group) error {
	folders := filepath.Join(c.DataDir, "groups")
	refuse := func(path string) error {
		return &redoubt.Error{Op: "use", Object: path, Err: fmt.Errorf("the path is inside a directory that redoubtd manages: %w", redoubt.ErrInvalid), Hint: "choose a location outside " + folders + " and outside the journal directory"}
	}
	if within(folders, g.Journal.Dir) && g.Journal.Dir != c.NewGroup(g.Name).Journal.Dir {
		return refuse(g.Journal.Dir)
	}
	for _, d := range g.Disks {
		if within(folders, d.Path) || within(g.Journal.Dir, d.Path) {
			return refuse(d.Path)
		}
	}
	return nil
}

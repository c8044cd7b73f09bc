package freeze

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// place is the mount that a file lies on, as /proc/self/mountinfo knows it.
type place struct {
	mount  string // its ID
	device string // MAJOR:MINOR of the file system: of all subvolumes of Btrfs the same, unlike st_dev
}

// placeOf returns where path lies; flags may be O_NOFOLLOW.
func placeOf(path string, flags int) (p place, err error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		return p, err
	}
	defer func() { _ = unix.Close(fd) }()
	info, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	if err != nil {
		return p, err
	}
	for line := range strings.Lines(string(info)) {
		if id, ok := strings.CutPrefix(line, "mnt_id:"); ok {
			p.mount = strings.TrimSpace(id)
		}
	}
	mounts, err := sysfs.Mounts()
	if err != nil {
		return p, err
	}
	for _, m := range mounts {
		if m.ID == p.mount {
			p.device = m.Number
			return p, nil
		}
	}
	return p, fmt.Errorf("mount %s is not in /proc/self/mountinfo", p.mount)
}

package filerestore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Destroyed counts the entries on the group's volumes that a plan replaces, updates or removes.
func (h *Host) Destroyed(p *Plan) (n int) {
	for _, c := range p.Changes {
		uncompared := p.Replace && slices.Contains(p.unknown, c.Path)
		if c.Action == "create" || c.Action == "keep" && !uncompared {
			continue
		}
		if local, err := filepath.Abs(c.Path); err != nil || h.mountOf(resolveParents(local)).top != "" {
			n++
		}
	}
	return n
}

// Flush writes what the file systems on the group's volumes have cached to the disks. The daemon
// cannot do that, because it must not wait for a disk that it serves.
func (h *Host) Flush() error {
	for _, m := range h.mounts {
		if m.top == "" || h.mountOf(m.Point).ID != m.ID {
			continue
		}
		f, err := os.Open(m.Point)
		if err == nil {
			err = errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
		}
		if err != nil {
			return &redoubt.Error{Op: "flush the file system at", Object: m.Point, Err: err, Hint: "nothing was changed"}
		}
	}
	return nil
}

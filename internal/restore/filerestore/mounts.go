package filerestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Host knows where this computer has mounted the volumes of a group.
type Host struct {
	group  string
	disks  []string
	mounts []mount // all of this namespace, oldest first
}

type mount struct {
	sysfs.Mount
	top string // the /VOLUME/PATH that the mount point shows; empty if that is not in the group
}

// FindHost asks the daemon of this computer for a group's disks. It returns nil if that daemon does
// not protect the group.
func FindHost(ctx context.Context, c *admin.Client, group string) (*Host, error) {
	r, err := c.ListExports(ctx, &adminv1.ListExportsRequest{Group: group})
	i := slices.IndexFunc(r.GetExports(), func(x *adminv1.Export) bool { return x.Kind == "production" && x.Group == group })
	if i < 0 {
		return nil, err
	}
	h, disks := &Host{group: group}, diskNames{}
	for _, d := range r.Exports[i].Disks {
		h.disks = append(h.disks, d.Name)
		for _, device := range d.Devices {
			disks[resolveParents(device)] = d.Name
		}
	}
	all, err := sysfs.Mounts()
	for _, m := range all {
		top := disks.mountedAt(m)
		if top != "" {
			top = path.Join("/", top, m.Root)
		}
		h.mounts = append(h.mounts, mount{m, top})
	}
	return h, err
}

// diskNames has the names of a group's disks, by the device nodes and files that show them.
type diskNames map[string]string

// mountedAt returns the volume of a mount, or "".
func (n diskNames) mountedAt(m sysfs.Mount) string {
	var major, minor uint32
	if _, _ = fmt.Sscanf(m.Number, "%d:%d", &major, &minor); major != 0 {
		return n.volume(sysfs.Find(unix.Mkdev(major, minor)))
	}
	// Any user can give a FUSE mount any source, so only ours count.
	ownFUSE := strings.HasPrefix(m.Type, "fuse") && slices.Contains(strings.Split(m.Options, ","), fmt.Sprint("user_id=", os.Geteuid()))
	if !ownFUSE && m.Type != "btrfs" {
		return ""
	}
	var st unix.Stat_t
	if strings.HasPrefix(m.Source, "/dev/") && unix.Stat(m.Source, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return n.volume(sysfs.Find(st.Rdev))
	}
	return n[m.Source]
}

var (
	logicalName     = regexp.MustCompile(`^(?:[^-]|--)+-((?:[^-]|--)+)`) // VG-LV, with their own hyphens doubled
	mappedPartition = regexp.MustCompile(`^part(\d+)-`)                  // the UUID that kpartx sets
)

// volume returns the name of a block device in the paths of recovery points, or "".
func (n diskNames) volume(d sysfs.Device) string {
	if name := n[d.Node()]; name != "" {
		return name
	}
	if d.Attribute("loop/offset") == "0" {
		return n[d.Attribute("loop/backing_file")]
	}
	var suffix string
	below, uuid := d.Below(), d.Attribute("dm/uuid")
	if m := mappedPartition.FindStringSubmatch(uuid); m != nil {
		suffix = ":" + m[1]
	} else if m := logicalName.FindStringSubmatch(d.Attribute("dm/name")); m != nil && strings.HasPrefix(uuid, "LVM-") {
		suffix = "/" + strings.ReplaceAll(m[1], "--", "-")
	} else if d.Whole() != d {
		below, suffix = []sysfs.Device{d.Whole()}, ":"+d.Attribute("partition")
	}
	for _, lower := range below {
		if name, _, _ := strings.Cut(n.volume(lower), "/"); name != "" && suffix != "" { // without a thin pool in between
			return name + suffix
		}
	}
	return ""
}

// resolveParents follows the symbolic links in those parents of an absolute path that exist.
func resolveParents(name string) string {
	dir := filepath.Dir(name)
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	} else if dir != name {
		dir = resolveParents(dir)
	}
	return filepath.Join(dir, filepath.Base(name))
}

// under returns the part of name after dir, if name is dir or lies below it.
func under(dir, name string) (string, bool) {
	rest, ok := strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return strings.TrimSuffix(rest, "/"), ok
}

func (h *Host) startsWithDisk(name string) bool {
	volume, _, _ := strings.Cut(name[1:], "/")
	disk, _, _ := strings.Cut(volume, ":")
	return slices.Contains(h.disks, disk)
}

// VolumePath translates a path on this host to /VOLUME/PATH. It only cleans any other path. h may be nil.
func (h *Host) VolumePath(typed string) string {
	plain := path.Clean("/" + typed)
	local, err := filepath.Abs(typed)
	if h == nil || err != nil || strings.Trim(typed, "/") == "" {
		return plain
	}
	local = resolveParents(local)
	inner := h.mountOf(local)
	if inner.top == "" || inner.Point == "/" && h.startsWithDisk(plain) {
		return plain
	}
	rest, _ := under(inner.Point, local)
	return path.Join(inner.top, rest)
}

// mountOf returns the mount that has a path on this host.
func (h *Host) mountOf(local string) (inner mount) {
	for _, m := range h.mounts {
		if _, ok := under(m.Point, local); ok && len(m.Point) >= len(inner.Point) {
			inner = m
		}
	}
	return inner
}

// MountPoints returns where the group's volumes are mounted. h may be nil.
func (h *Host) MountPoints() (points []string) {
	for _, m := range cmp.Or(h, &Host{}).mounts {
		if m.top != "" {
			points = append(points, m.Point)
		}
	}
	return points
}

// Place is where a path of a recovery point belongs on the host.
type Place struct {
	Original string   // the path on the host
	Dir      *os.File // the deepest of its parents that exists, or the mount point itself; the caller closes it
	Rest     string   // the path below Dir; empty for the mount point

	mount mount
}

// Locate finds the place of /VOLUME/PATH. It neither follows symbolic links nor leaves the volume.
func (h *Host) Locate(name string) (*Place, error) {
	var failed error
	for _, m := range h.mounts {
		if rest, ok := under(m.top, name); ok && m.top != "" {
			p, err := m.locate(rest)
			if err == nil {
				return p, nil
			}
			failed = cmp.Or(failed, err)
		}
	}
	if points := h.MountPoints(); failed == nil && len(points) > 0 {
		failed = fmt.Errorf("the host has mounted group %s at %s, so the path must begin there: %w", h.group, strings.Join(points, ", "), redoubt.ErrState)
	}
	return nil, &redoubt.Error{Op: "restore", Object: fmt.Sprintf("%q", name),
		Err:  cmp.Or(failed, fmt.Errorf("the disks of group %s are not mounted on its host, for example because a VM uses them: %w", h.group, redoubt.ErrState)),
		Hint: fmt.Sprintf("to restore to another place, run `redoubt files restore %s /VOLUME/PATH --to PATH` on the host; `redoubt files ls %[1]s` lists the volumes", h.group)}
}

func (m mount) locate(rest string) (*Place, error) {
	dir, err := m.open(nil, m.Point)
	if err != nil {
		return nil, err
	}
	p := &Place{Original: path.Join(m.Point, rest), Dir: dir, Rest: rest, mount: m}
	for {
		name, below, isParent := strings.Cut(p.Rest, "/")
		if !isParent {
			return p, nil
		}
		if dir, err = m.open(p.Dir, name); errors.Is(err, fs.ErrNotExist) {
			return p, nil
		}
		if _ = p.Dir.Close(); err != nil {
			return nil, err
		}
		p.Dir, p.Rest = dir, below
	}
}

// open opens a directory of the mount: an entry of parent, or an absolute path if parent is nil.
func (m mount) open(parent *os.File, name string) (*os.File, error) {
	at, full := unix.AT_FDCWD, name
	if parent != nil {
		at, full = int(parent.Fd()), path.Join(parent.Name(), name)
	}
	fd, err := unix.Openat(at, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil, fmt.Errorf("%q is now a symbolic link or a file, and not a directory: %w", full, redoubt.ErrState)
	} else if err != nil {
		return nil, fmt.Errorf("%q: %w", full, err)
	}
	if info, err := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", fd)); !strings.Contains(string(info), "mnt_id:\t"+m.ID+"\n") {
		_ = unix.Close(fd)
		return nil, cmp.Or(err, fmt.Errorf("another file system is mounted at %q: %w", full, redoubt.ErrState))
	}
	return os.NewFile(uintptr(fd), full), nil
}

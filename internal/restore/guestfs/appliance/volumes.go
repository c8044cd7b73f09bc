package appliance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	driveDir = "/dev/disk/guestfs/"
	mountDir = "/run/redoubt/"
)

// fileSystems says how to mount each format. Linux replays the journal also for a read-only mount.
// NTFS and FAT have no Unix permissions, so their files appear as private to root.
var fileSystems = map[string]struct{ driver, options string }{
	"ext4":  {"ext4", "errors=continue"}, // the superblock may ask for a panic
	"XFS":   {"xfs", "nouuid"},           // a snapshot has the UUID of its origin
	"Btrfs": {"btrfs", "subvolid=5"},     // the top level, in which all subvolumes are directories
	"NTFS":  {"ntfs-3g", "fmask=0177,dmask=0077"},
	"FAT":   {"vfat", "fmask=0177,dmask=0077,utf8,tz=UTC"},
}

// Reads reports whether the appliance can read a format, as guestfs.Volume.Format names it.
func Reads(format string) bool {
	_, ok := fileSystems[format]
	return ok || format == "LVM"
}

// volumes mounts the drives and logical volumes of the appliance when they are first used.
type volumes struct {
	formats map[string]string       // by device
	mounts  map[string]mount        // by device
	groups  map[string]*volumeGroup // by the device of each physical volume; nil until LVM is needed
}

// mount is the result of an attempt to mount a device.
type mount struct {
	dir string
	err error
}

func newVolumes() *volumes {
	return &volumes{formats: map[string]string{}, mounts: map[string]mount{}}
}

// resolve returns where a file of a drive is in the appliance, or the volume group that the path names.
func (v *volumes) resolve(drive int, name string) (string, *volumeGroup, error) {
	device := driveDir + driveLabel(drive)
	format, err := v.format(device)
	if format == "LVM" {
		var g *volumeGroup
		if g, err = v.group(device); err != nil || name == "" {
			return "", g, err
		}
		var logical string
		logical, name, _ = strings.Cut(name, "/")
		if device, err = g.activate(logical); err == nil {
			format, err = v.format(device)
		}
	}
	if err != nil {
		return "", nil, err
	}
	m, ok := v.mounts[device]
	if !ok {
		m.dir = fmt.Sprint(mountDir, len(v.mounts))
		m.err = mountAt(m.dir, device, format)
		v.mounts[device] = m
	}
	return path.Join(m.dir, name), nil, m.err
}

func (v *volumes) format(device string) (string, error) {
	if format, ok := v.formats[device]; ok {
		return format, nil
	}
	format, err := formatOf(device)
	if err == nil {
		v.formats[device] = format
	}
	return format, err
}

func formatOf(device string) (string, error) {
	f, err := os.Open(device)
	if err != nil {
		return "", err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	return guestfs.Volume{SectionReader: io.NewSectionReader(f, 0, size)}.Format()
}

func mountAt(dir, device, format string) error {
	how, ok := fileSystems[format]
	if !ok {
		return guestfs.UnsupportedFormat(format)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if format == "Btrfs" {
		_, _ = command("btrfs", "device", "scan") // mount reports a device that is missing
	}
	kernelMessages()
	args := []string{"-t", how.driver, "-o", "ro,nodev,noexec,nosuid," + how.options, device, dir}
	_, err := command("mount", args...)
	if err != nil && format == "NTFS" {
		// A point can lie between the writes to the master file table and to its mirror, and ntfs-3g
		// refuses that. ntfsfix makes them equal in the overlay. The second mount reports what is left.
		_, _ = command("ntfsfix", device)
		_, err = command("mount", args...)
	}
	switch {
	case err == nil:
		return logAllErrors()
	case strings.Contains(err.Error(), "unknown filesystem type"):
		return fmt.Errorf("the libguestfs appliance of this node has no driver for %s (RHEL needs libguestfs-winsupport for NTFS, and cannot read Btrfs): %w", format, redoubt.ErrInvalid)
	}
	details := kernelMessages()
	if details == "" {
		details = oneLine(err.Error())
	}
	return fmt.Errorf("the %s file system is damaged, or too new for this node's kernel (%.400s): %w", format, details, redoubt.ErrCorrupt)
}

// logAllErrors stops ext4 from leaving errors out of the kernel's log when there are many.
func logAllErrors() error {
	limits, err := filepath.Glob("/sys/fs/ext4/*/err_ratelimit_interval_ms")
	for _, limit := range limits {
		err = errors.Join(err, os.WriteFile(limit, []byte("0"), 0))
	}
	return err
}

// kernelMessages returns the first warnings and errors that the kernel has logged since the last call.
func kernelMessages() string {
	const wanted = 3
	log := make([]byte, 64<<10)
	n, err := unix.Klogctl(unix.SYSLOG_ACTION_READ_CLEAR, log)
	if err != nil {
		return ""
	}
	var found []string
	for line := range strings.Lines(string(log[:n])) { // <LEVEL>[TIME] TEXT
		if _, text, ok := strings.Cut(line, "] "); ok && line < "<5>" && len(found) < wanted {
			found = append(found, oneLine(text))
		}
	}
	return strings.Join(found, "; ")
}

// unmount undoes everything that keeps a drive open or remembers its content.
func (v *volumes) unmount() error {
	for _, m := range v.mounts {
		if m.err != nil {
			continue
		}
		if err := unix.Unmount(m.dir, 0); err != nil {
			return fmt.Errorf("cannot unmount a file system: %w", err)
		}
	}
	*v = *newVolumes()
	var steps [][]string
	if active, _ := filepath.Glob("/dev/dm-*"); len(active) > 0 {
		steps = append(steps, []string{"lvm", "vgchange", "-an"})
	}
	steps = append(steps, []string{"udevadm", "settle"})
	if _, err := os.Stat("/sys/fs/btrfs"); err == nil { // or Btrfs would refuse an older state of a device
		steps = append(steps, []string{"btrfs", "device", "scan", "--forget"})
	}
	for _, step := range steps {
		if _, err := command(step[0], step[1:]...); err != nil {
			return err
		}
	}
	return refreshDrives()
}

// refreshDrives writes and drops the kernel's cache of each drive.
func refreshDrives() error {
	drives, err := filepath.Glob(driveDir + "v??")
	for _, drive := range drives {
		f, openErr := os.Open(drive)
		if openErr != nil {
			return openErr
		}
		err = errors.Join(err, unix.IoctlSetInt(int(f.Fd()), unix.BLKFLSBUF, 0), f.Close())
	}
	return err
}

// volumeGroup is a part of the output of lvm fullreport.
type volumeGroup struct {
	Physical []struct {
		Device string `json:"pv_name"`
	} `json:"pv"`
	Logical []logicalVolume `json:"lv"`
}

type logicalVolume struct {
	Name string `json:"lv_name"`
	Path string `json:"lv_path"` // empty for pools and other internal volumes
	Size int64  `json:"lv_size,string"`
}

// group returns the volume group to which a drive belongs.
func (v *volumes) group(drive string) (*volumeGroup, error) {
	if v.groups == nil {
		// LVM also fails if only one of the groups is damaged, so its output decides.
		out, lvmErr := command("lvm", "fullreport", "--reportformat", "json", "--units", "b", "--nosuffix",
			"--configreport", "vg", "-o", "vg_name", "--configreport", "pv", "-o", "pv_name", "--configreport", "lv", "-o", "lv_name,lv_path,lv_size",
			"--configreport", "pvseg", "-o", "pvseg_start", "--configreport", "seg", "-o", "seg_start")
		var all struct {
			Report []*volumeGroup `json:"report"`
		}
		if err := json.Unmarshal(out, &all); err != nil {
			return nil, fmt.Errorf("cannot list the volume groups: %w", errors.Join(lvmErr, err))
		}
		v.groups = map[string]*volumeGroup{}
		for _, g := range all.Report {
			g.Logical = slices.DeleteFunc(g.Logical, func(l logicalVolume) bool { return l.Path == "" })
			slices.SortFunc(g.Logical, func(a, b logicalVolume) int { return strings.Compare(a.Name, b.Name) })
			for _, p := range g.Physical {
				v.groups[p.Device] = g
			}
		}
	}
	device, err := filepath.EvalSymlinks(drive)
	if err != nil {
		return nil, err
	}
	if v.groups[device] == nil {
		return nil, fmt.Errorf("the LVM metadata is damaged, or describes no volume group: %w", redoubt.ErrCorrupt)
	}
	return v.groups[device], nil
}

// activate returns the device of a logical volume.
func (g *volumeGroup) activate(name string) (string, error) {
	i := slices.IndexFunc(g.Logical, func(l logicalVolume) bool { return l.Name == name })
	if i < 0 {
		return "", fmt.Errorf("logical volume %q: %w", name, redoubt.ErrNotFound)
	}
	device := g.Logical[i].Path
	if _, err := os.Stat(device); err == nil {
		return device, nil
	}
	if _, err := command("lvm", "lvchange", "-ay", "--ignoreactivationskip", "--config", `global/thin_check_executable=""`, device); err != nil {
		return "", fmt.Errorf("the logical volume cannot be activated, so check that all its disks are in the group (%.400s): %w", oneLine(err.Error()), redoubt.ErrInvalid)
	}
	return device, nil
}

func (g *volumeGroup) list(after string) (out []guestfs.Info) {
	for _, l := range g.Logical {
		if l.Name <= after {
			continue
		}
		i := guestfs.Info{Name: l.Name, Volume: true, Size: l.Size}
		device, err := g.activate(l.Name)
		if err == nil {
			i.Format, err = formatOf(device)
		}
		if _, ok := fileSystems[i.Format]; err == nil && !ok {
			err = guestfs.UnsupportedFormat(i.Format)
		}
		if err != nil {
			i.Problem = err.Error()
		}
		out = append(out, i)
	}
	return out
}

// command runs a program and returns its output. The error contains its messages.
func command(program string, args ...string) ([]byte, error) {
	out, err := exec.Command(program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s failed: %s", program, exit.Stderr)
	}
	return out, err
}

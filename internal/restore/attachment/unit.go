package attachment

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const unitDir = "/etc/systemd/system"

// Wants, not Requires: the device outlives a restart of the daemon.
const unitText = `# Made by "redoubt disk attach --persistent". To remove it: redoubt disk detach %[1]s
[Unit]
Description=Redoubt disk %[1]s
Wants=redoubtd.service modprobe@nbd.service
After=redoubtd.service modprobe@nbd.service
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=%[2]s
Restart=on-failure
RestartSec=5
# The command prints only warnings and errors.
SyslogLevel=warning
OOMScoreAdjust=-900

[Install]
WantedBy=multi-user.target
`

// Unit is the name of the disk's systemd unit.
func (d Disk) Unit() string { return d.id() + ".service" }

// MountOptions are those in fstab of a file system on the disk.
func (d Disk) MountOptions() string { return "_netdev,nofail,x-systemd.requires=" + d.Unit() }

// Install makes the unit, whose command line argv calls Keep, and returns when the disk is
// attached. A new unit that does not start is removed.
func (d Disk) Install(ctx context.Context, argv []string) error {
	if err := d.valid(); err != nil {
		return err
	}
	if os.Geteuid() == 0 { // for other users the unit cannot be written, which is the better error
		if err := RequireNBD(ctx); err != nil {
			return err
		}
	}
	path := filepath.Join(unitDir, d.Unit())
	text := fmt.Appendf(nil, unitText, d.Link(), commandLine(argv))
	old, absent := os.ReadFile(path)
	effect.Note(ctx, !bytes.Equal(old, text) || run(ctx, "systemctl", "is-enabled", d.Unit()) != nil || run(ctx, "systemctl", "is-active", d.Unit()) != nil)
	if err := vfs.WriteAtomic(vfs.OS, path, text); err != nil {
		return &redoubt.Error{Op: "write the systemd unit", Object: path, Err: err, Hint: "run the command as root, on a host with systemd and udev"}
	}
	err := errors.Join(os.Chmod(path, 0o644), run(ctx, "systemctl", "enable", "--now", d.Unit()))
	if err == nil {
		return vfs.OS.SyncDir(filepath.Join(unitDir, "multi-user.target.wants"))
	}
	if absent != nil {
		_ = d.removeUnit(context.WithoutCancel(ctx)) // err says more
	}
	return &redoubt.Error{Op: "attach", Object: d.Link(), Err: err, Hint: "a persistent attachment needs systemd, udev and the kernel's NBD driver; for details, run journalctl -u " + d.Unit()}
}

// RequireNBD loads the kernel's NBD driver, or returns an error that names it.
func RequireNBD(ctx context.Context) error { return requireNBD(ctx, "/proc/devices") }

// requireNBD loads the kernel's NBD driver if the list of drivers lacks it. Without this check
// the operator would only learn from systemctl that the unit has failed.
func requireNBD(ctx context.Context, devices string) error {
	missing := func() bool {
		list, err := os.ReadFile(devices)
		return err == nil && !strings.Contains(string(list), " nbd\n")
	}
	if !missing() {
		return nil
	}
	out, err := exec.CommandContext(ctx, "modprobe", "nbd").CombinedOutput()
	if err == nil || !missing() {
		return nil
	}
	return &redoubt.Error{Op: "attach disk", Err: fmt.Errorf("this kernel has no NBD driver (modprobe nbd: %s): %w", cmp.Or(strings.TrimSpace(string(out)), err.Error()), redoubt.ErrUnavailable),
		Hint: "install the kernel's modules, or use nbdfuse to access the disk as a file; see docs/guides/attach.md"}
}

// commandLine keeps systemd from splitting or expanding a word.
func commandLine(argv []string) string {
	var words []string
	for _, word := range argv {
		words = append(words, strconv.Quote(word))
	}
	return strings.NewReplacer("%", "%%", "$", "$$").Replace(strings.Join(words, " "))
}

// Installed returns the disk with a unit that path is the link or the device of.
func Installed(path string) (Disk, bool) {
	units, _ := filepath.Glob(filepath.Join(unitDir, Disk{"*", "*"}.Unit()))
	for _, unit := range units {
		var d Disk
		d.Group, d.Name, _ = strings.Cut(strings.TrimSuffix(strings.TrimPrefix(filepath.Base(unit), "redoubt-disk-"), ".service"), ":")
		if path == d.Link() || path == d.Device() {
			return d, true
		}
	}
	return Disk{}, false
}

// Detached reports whether path is a disk's link or an NBD device, and has neither a unit nor a connection.
func Detached(path string) bool {
	sign := path
	if number, ok := strings.CutPrefix(path, "/dev/nbd"); ok && number != "" && strings.Trim(number, "0123456789") == "" {
		sign = "/sys/block/nbd" + number + "/pid"
	} else if isLink, _ := filepath.Match(Disk{"*", "*"}.Link(), path); !isLink {
		return false
	}
	_, err := os.Lstat(sign)
	_, installed := Installed(path)
	return errors.Is(err, os.ErrNotExist) && !installed
}

// Uninstall detaches the disk, as blockdev.Detach or with force, and removes its unit.
func (d Disk) Uninstall(ctx context.Context, force bool) error {
	if err := d.detach(ctx, force); err != nil {
		return err
	}
	return d.removeUnit(ctx)
}

func (d Disk) removeUnit(ctx context.Context) error {
	return errors.Join(run(ctx, "systemctl", "disable", "--now", d.Unit()),
		os.Remove(filepath.Join(unitDir, d.Unit())), vfs.OS.SyncDir(unitDir), run(ctx, "systemctl", "daemon-reload"))
}

package readdress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

const (
	// firmwareTable needs no kernel module, and only the hypervisor can change it.
	firmwareTable = "/sys/firmware/dmi/tables/DMI"
	// copiesDir has the changed network files, under their original paths.
	copiesDir = "/run/redoubt-addresses"
	// originalsDir has what the disk holds beneath each of those copies.
	originalsDir = copiesDir + "/original"
	// resultFile has the error of Apply, or is empty after a success.
	resultFile        = copiesDir + "/result"
	netplanGenerators = "/usr/libexec/netplan/generate /usr/lib/netplan/generate /lib/netplan/generate"
	// netplanConfigure writes the files since netplan 1.2, whose generator aborts unless systemd runs it.
	netplanConfigure = "/usr/libexec/netplan/configure"
)

// rules returns those that the runner has given to this machine.
func (m Machine) rules() (Rules, error) {
	table, err := os.ReadFile(m.path(firmwareTable))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Rules{}, err
	}
	return FromOEMStrings(oemStrings(table))
}

// Apply covers the network files with copies that have the new addresses, until the next boot. It does
// nothing unless the firmware has rules. After an error it still changes as much as it can.
func (m Machine) Apply(ctx context.Context) error {
	rules, err := m.rules()
	if err == nil && rules.Empty() {
		return nil
	}
	if dirErr := os.MkdirAll(m.path(copiesDir), 0o700); dirErr != nil {
		return errors.Join(err, dirErr)
	}
	if err == nil {
		err = m.apply(ctx, rules)
	}
	var result []byte
	if err != nil {
		result = []byte(strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return errors.Join(err, os.WriteFile(m.path(resultFile), result, 0o600))
}

// Problem returns why a machine that has finished its boot lacks some of its new addresses, or "".
func (m Machine) Problem() string {
	if result, err := os.ReadFile(m.path(resultFile)); err == nil {
		return string(result)
	}
	if rules, err := m.rules(); err == nil && rules.Empty() {
		return ""
	}
	return Unit + " has not run to its end"
}

func (m Machine) apply(ctx context.Context, rules Rules) error {
	files, err := m.readNetworkFiles()
	changedNetplan, changedResolved := false, false
	for _, f := range files {
		// The rules must not be applied to their own result when the unit is restarted.
		copied := m.path(copiesDir + f.name)
		if !isSameFile(copied, f.path) {
			text, mapErr := rules.rewrite(f.text, f.settings)
			if !f.unused {
				err = errors.Join(err, mapErr)
			}
			if text == f.text {
				continue
			}
			if coverErr := errors.Join(writePrivate(m.path(originalsDir+f.name), f.text), cover(f.path, copied, text)); coverErr != nil {
				err = errors.Join(err, &redoubt.Error{Op: "change the addresses in", Object: f.name, Err: coverErr})
			}
		}
		changedNetplan = changedNetplan || strings.HasPrefix(f.name, "/etc/netplan/")
		changedResolved = changedResolved || strings.HasPrefix(f.name, "/etc/systemd/resolved.conf")
	}
	// These two programs have read their files earlier in the boot.
	if changedNetplan {
		err = errors.Join(err, m.runNetplan(ctx))
	}
	if resolved := m.glob("/run/systemd/resolve"); changedResolved && resolved != nil {
		err = errors.Join(err, run(ctx, "systemctl", "try-restart", "--no-block", "systemd-resolved.service"))
	}
	return err
}

// runNetplan writes the files of netplan's back ends again. netplan-configure.service would do that
// later in the boot, but not after a restart of the unit, or if the unit file is from an older version.
func (m Machine) runNetplan(ctx context.Context) error {
	if m.glob(netplanConfigure) != nil {
		return run(ctx, m.path(netplanConfigure), "--ignore-errors") // as that service does
	}
	if generators := m.glob(netplanGenerators); generators != nil {
		return run(ctx, m.path(generators[0]))
	}
	return nil
}

func writePrivate(path, text string) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

func run(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return &redoubt.Error{Op: "run", Object: program, Err: fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))}
	}
	return nil
}

func isSameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// cover writes text to a copy with the original's owner, permissions and SELinux label, and mounts that
// over the original. The mount is read-only, because a change to the copy would be lost without notice.
func cover(original, copied, text string) error {
	var st unix.Stat_t
	if err := unix.Stat(original, &st); err != nil {
		return err
	}
	if err := errors.Join(writePrivate(copied, text), os.Chown(copied, int(st.Uid), int(st.Gid)), unix.Chmod(copied, st.Mode&0o777)); err != nil {
		return err
	}
	for _, attribute := range []string{"security.selinux", "system.posix_acl_access"} {
		value := make([]byte, 64<<10)
		if n, err := unix.Getxattr(original, attribute, value); err == nil {
			// A disk keeps its labels while SELinux is off, and /run may then refuse them.
			if err := unix.Setxattr(copied, attribute, value[:n], 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
				return fmt.Errorf("copy %s: %w", attribute, err)
			}
		}
	}
	if err := unix.Mount(copied, original, "", unix.MS_BIND, ""); err != nil {
		return os.NewSyscallError("mount", err)
	}
	return os.NewSyscallError("remount", unix.Mount("", original, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, ""))
}

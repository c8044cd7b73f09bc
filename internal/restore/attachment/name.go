package attachment

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/redoubt-dr/redoubt"
)

const (
	linkDir = "/dev/redoubt"
	ruleDir = "/run/udev/rules.d"
)

// Disk names a disk that this host's daemon serves.
type Disk struct{ Group, Name string }

// Link is the device's name that stays. Its partitions have "-partN" behind it.
func (d Disk) Link() string { return filepath.Join(linkDir, d.Group, d.Name) }

// id is what unit and rule are called. No name has a colon.
func (d Disk) id() string { return "redoubt-disk-" + d.Group + ":" + d.Name }

func (d Disk) rule() string { return filepath.Join(ruleDir, "70-"+d.id()+".rules") }

func (d Disk) valid() error {
	return errors.Join(redoubt.ValidName("group", d.Group), redoubt.ValidName("disk", d.Name))
}

// Device returns the kernel's name, such as /dev/nbd0; it is empty unless d is attached.
func (d Disk) Device() string {
	device, _ := filepath.EvalSymlinks(d.Link())
	if size, _ := os.ReadFile(filepath.Join("/sys/block", filepath.Base(device), "size")); len(size) == 0 || size[0] == '0' {
		return ""
	}
	return device
}

// name has udev make the links: systemd knows no others, and would not mount them.
func (d Disk) name(ctx context.Context, device string) error {
	rule := fmt.Sprintf("KERNEL==\"%[1]s\", SYMLINK+=\"redoubt/%[2]s/%[3]s\"\nKERNEL==\"%[1]sp*\", SYMLINK+=\"redoubt/%[2]s/%[3]s-part%%n\"\n",
		filepath.Base(device), d.Group, d.Name)
	if err := errors.Join(os.MkdirAll(ruleDir, 0o755), os.WriteFile(d.rule(), []byte(rule), 0o644)); err != nil {
		return err
	}
	return announce(ctx, "add", device) // LVM looks at a device when it is added
}

// unname takes the links away, before the kernel gives the device to another disk.
func (d Disk) unname(ctx context.Context, device string) error {
	return errors.Join(os.RemoveAll(d.rule()), announce(ctx, "change", device))
}

// Hide adds a udev rule for the devices that match a pattern, and for their partitions. udev then does not
// read them, so they get no links by label or UUID, and LVM, RAID and systemd do not activate their content.
func Hide(ctx context.Context, name, pattern string) error {
	rule := fmt.Sprintf(`SUBSYSTEM=="block", KERNEL=="%[1]s|%[1]sp*", ENV{UDEV_DISABLE_PERSISTENT_STORAGE_RULES_FLAG}="1", `+
		`ENV{DM_UDEV_DISABLE_OTHER_RULES_FLAG}="1", ENV{SYSTEMD_READY}="0", ENV{UDISKS_IGNORE}="1", OPTIONS:="nowatch"`+"\n", pattern)
	if err := errors.Join(os.MkdirAll(ruleDir, 0o755), os.WriteFile(filepath.Join(ruleDir, "10-"+name+".rules"), []byte(rule), 0o644)); err != nil {
		return err
	}
	control, err := net.Dial("unixpacket", "/run/udev/control")
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) { // udev is not running
		return nil
	} else if err == nil {
		control.Close()
	}
	return run(ctx, "udevadm", "control", "--reload")
}

func announce(ctx context.Context, action, device string) error {
	if err := run(ctx, "udevadm", "control", "--reload"); err != nil {
		return err
	}
	return run(ctx, "udevadm", "trigger", "--settle", "--action", action, "--parent-match", device)
}

func run(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(out))
	}
	return nil
}

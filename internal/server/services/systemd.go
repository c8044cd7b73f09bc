// Package services is what whole-server protection asks of systemd. It installs the units, stops the
// applications for a planned failover, and keeps a server that has failed over from starting them.
package services

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// The directories of units. The second is lost at a reboot.
const (
	unitDir        = "/etc/systemd/system"
	runtimeUnitDir = "/run/systemd/system"
)

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func requireSystemd() error {
	if exists(runtimeUnitDir) {
		return nil
	}
	return &redoubt.Error{Op: "manage the server's services", Err: fmt.Errorf("this computer does not run systemd: %w", redoubt.ErrState),
		Hint: "protecting a whole server needs systemd; protect single disks or virtual machines instead"}
}

func requireInstalled() error {
	if err := requireSystemd(); err != nil || exists(filepath.Join(unitDir, bootUnit)) {
		return err
	}
	return &redoubt.Error{Op: "manage the server's services", Err: fmt.Errorf("%s is not installed: %w", bootUnit, redoubt.ErrState), Hint: "run redoubt server protect again"}
}

// query runs systemctl, and returns its output.
func query(ctx context.Context, args ...string) (string, error) {
	return runSystemd(ctx, "systemctl", args...)
}

// runSystemd runs one of systemd's programs, and returns its output.
func runSystemd(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	// If systemctl took the daemon's sandbox for a chroot, it would do nothing and report success.
	cmd.Env = append(os.Environ(), "SYSTEMD_IGNORE_CHROOT=1")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", &redoubt.Error{Op: "run " + program + " " + args[0], Err: fmt.Errorf("%w: %s", cmp.Or(ctx.Err(), err), bytes.TrimSpace(stderr.Bytes())), Hint: "for details, run journalctl -b on the server"}
	}
	return string(out), nil
}

func systemctl(ctx context.Context, args ...string) error {
	_, err := query(ctx, args...)
	return err
}

// matches reports whether name matches one of the patterns, which white space separates.
func matches(patterns, name string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		ok, _ := filepath.Match(pattern, name) // the patterns are valid
		return ok
	})
}

// writeUnit writes a unit, a drop-in or a script.
func writeUnit(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := vfs.WriteAtomic(vfs.OS, path, []byte(text)); err != nil {
		return err
	}
	if strings.HasPrefix(text, "#!") {
		return os.Chmod(path, 0o755)
	}
	return os.Chmod(path, 0o644)
}

// removeUnits removes units and drop-ins, and the directories of drop-ins that are then empty.
func removeUnits(paths ...string) error {
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
		if dir := filepath.Dir(path); filepath.Ext(dir) == ".d" {
			_ = os.Remove(dir) // it may have other drop-ins
		}
	}
	return nil
}

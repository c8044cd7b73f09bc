package services

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

const (
	bootUnit   = "redoubt-server-boot.service"
	mountsUnit = "redoubt-server-mounts.service"
	holdSocket = "redoubt-server-hold.socket"
	// shutdownHook is run by systemd-shutdown, which looks nowhere else.
	shutdownHook = "/usr/lib/systemd/system-shutdown/redoubt-server"
	// restartPending exists from the first change of a unit or a mount until the daemon has been restarted.
	restartPending = "/run/redoubt-server.restart"
)

//go:embed units guestunits
var templates embed.FS

// Install prepares systemd and the daemon for protecting this server, and starts the daemon. It restarts
// a running daemon only if a unit has changed or a file system was missing.
func Install(ctx context.Context, cfg *config.Config) error {
	if err := requireSystemd(); err != nil {
		return err
	}
	daemon := daemonUnit()
	program, configPath, err := commandOf(ctx, daemon)
	if err != nil {
		return err
	}
	files, err := render(daemon, program, configPath, cfg)
	if err != nil {
		return err
	}
	for path, text := range files {
		if isInstalled(path, text) {
			continue
		}
		if err = os.WriteFile(restartPending, nil, 0o600); err == nil {
			err = writeUnit(path, text)
		}
		if err != nil {
			return &redoubt.Error{Op: "write the systemd unit", Object: path, Err: err, Hint: "run the command as root"}
		}
	}
	if !isMounted(server.MemoryDir(cfg.RunDir)) || !isMounted(server.PinDir(cfg.RunDir)) {
		if err := os.WriteFile(restartPending, nil, 0o600); err != nil {
			return &redoubt.Error{Op: "create", Object: restartPending, Err: err, Hint: "run the command as root"}
		}
	}
	// "enable" also reloads the units.
	commands := [][]string{append([]string{"enable", daemon}, bootUnits(files)...)}
	if exists(restartPending) {
		effect.Note(ctx, true)
		// An earlier release has left mountsUnit active. The daemon's unit starts both units again
		// once the old process has exited, so no mount hides a journal that is in use.
		commands = append(commands, []string{"stop", mountsUnit, holdSocket}, []string{"restart", daemon})
	}
	for _, args := range append(commands, []string{"start", mountsUnit, holdSocket, daemon}) {
		if err := systemctl(ctx, args...); err != nil {
			return err
		}
	}
	return errors.Join(vfs.OS.SyncDir(filepath.Join(unitDir, "sysinit.target.wants")), vfs.OS.SyncDir(unitDir), os.RemoveAll(restartPending))
}

// isMounted reports whether dir is on another file system than its parent.
func isMounted(dir string) bool {
	var own, parent unix.Stat_t
	return unix.Stat(dir, &own) == nil && unix.Stat(filepath.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}

// Uninstall undoes Install, which discards the journal and the tracker. The daemon keeps running.
func Uninstall(ctx context.Context, cfg *config.Config) error {
	if err := requireSystemd(); err != nil {
		return err
	}
	files, err := render(daemonUnit(), "", "", cfg)
	if err != nil {
		return err
	}
	if err := systemctl(ctx, "stop", "redoubt-server-*"); err != nil {
		return err
	}
	for _, dir := range []string{server.MemoryDir(cfg.RunDir), server.PinDir(cfg.RunDir)} {
		_ = unix.Unmount(dir, unix.MNT_DETACH) // it may not be mounted
	}
	paths := slices.Collect(maps.Keys(files))
	for _, name := range bootUnits(files) {
		paths = append(paths, filepath.Join(unitDir, "sysinit.target.wants", name))
	}
	paths = append(paths, reboot.File)
	if err := errors.Join(removeUnits(paths...), vfs.OS.SyncDir(unitDir)); err != nil {
		return &redoubt.Error{Op: "remove the systemd units", Err: err, Hint: "run the command as root"}
	}
	return systemctl(ctx, "daemon-reload")
}

// bootUnits returns the names of the units that each boot starts.
func bootUnits(files map[string]string) (names []string) {
	for path, text := range files {
		if strings.Contains(text, "\nWantedBy=sysinit.target\n") {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

// daemonUnit returns the unit of the daemon that protects this computer.
func daemonUnit() string {
	host, _, _ := setup.Pair()
	return host.Unit() + ".service"
}

// commandOf returns the program and the configuration file of the daemon's unit.
func commandOf(ctx context.Context, daemon string) (program, configPath string, err error) {
	out, err := query(ctx, "show", "--property=ExecStart", "--value", daemon)
	if err != nil {
		return "", "", err
	}
	m := regexp.MustCompile(`path=(/.*?) ; argv.*? --?config[ =](.*?) ; `).FindStringSubmatch(out)
	if m == nil {
		return "", "", &redoubt.Error{Op: "read the systemd unit", Object: daemon, Err: fmt.Errorf("it is missing, or does not run redoubtd --config FILE: %w", redoubt.ErrNotFound),
			Hint: "install Redoubt's package, or run make install"}
	}
	return m[1], m[2], nil
}

// render returns the files to install, by their paths.
func render(daemon, program, configPath string, cfg *config.Config) (map[string]string, error) {
	memory := server.MemoryDir(cfg.RunDir)
	values := map[string]string{"Program": program, "Config": configPath, "DataDir": cfg.DataDir, "MemoryDir": memory, "PinDir": server.PinDir(cfg.RunDir),
		"HoldSocket": hold.Socket(memory), "HoldFlag": hold.Flag, "BootFlag": BootFlag, "ReportFlag": ReportFlag,
		"Daemon": daemon, "RunDir": cfg.RunDir, "StepFlag": StepFlag, "RebootFile": reboot.File, "LastPins": reboot.LastPins, "AddressFlag": AddressFlag}
	set, err := parseTemplates(values, "units/*")
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for _, t := range set.Templates() {
		var text strings.Builder
		path := filepath.Join(unitDir, t.Name())
		switch t.Name() {
		case "daemon.conf":
			path = filepath.Join(unitDir, daemon+".d/redoubt-server.conf")
		case "shutdown-hook":
			path = shutdownHook
			text.WriteString("#!/bin/sh\n")
		}
		text.WriteString("# Made by \"redoubt server protect\". To remove it: redoubt server release\n")
		if err := t.Execute(&text, values); err != nil {
			return nil, err
		}
		files[path] = text.String()
	}
	if errors.Is(unix.Access("/usr", unix.W_OK), unix.EROFS) { // such a system compares its disks after each boot
		delete(files, shutdownHook)
	}
	return files, nil
}

// parseTemplates returns the templates of units, if the values are safe to put into them.
func parseTemplates(values map[string]string, patterns ...string) (*template.Template, error) {
	for _, v := range values {
		if strings.ContainsFunc(v, unicode.IsControl) {
			return nil, &redoubt.Error{Op: "write the systemd units", Err: fmt.Errorf("the path %q has a control character: %w", v, redoubt.ErrInvalid), Hint: "use another path"}
		}
	}
	return template.New("").Funcs(template.FuncMap{
		"shell": shell.Word,
		"path":  strings.NewReplacer("%", "%%").Replace,
		"word":  func(s string) string { return strings.NewReplacer("%", "%%", "$", "$$").Replace(strconv.Quote(s)) },
	}).ParseFS(templates, patterns...)
}

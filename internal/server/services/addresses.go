package services

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// AddressFlag is the flag with which redoubtd runs RunAddressStep.
const AddressFlag = "addresses"

// A server's daemon sends its addresses to the site, and its copy sends boot reports. A VM has these units instead.
const (
	describeUnit  = "redoubt-addresses-describe.service"
	describeTimer = "redoubt-addresses-describe.timer"
	watchUnit     = "redoubt-addresses-watch.service"
)

// RunAddressStep applies the address rules of a copy, describes a VM's addresses for its host, or watches
// the files of a VM's copy for its runner.
func RunAddressStep(ctx context.Context, step string) error {
	switch step {
	case "apply":
		return readdress.Machine{}.Apply(ctx)
	case "describe":
		text, err := json.Marshal(new(readdress.Surveyor).Facts(time.Now()))
		if err != nil {
			return err
		}
		return vfs.WriteAtomic(vfs.OS, readdress.FactsFile, text)
	case "watch":
		if watcher := (readdress.Machine{}).WatchFiles(); watcher != nil {
			return watchFiles(ctx, watcher.NewAddressFiles, readdress.NewAddressesFile)
		}
		return nil
	}
	return fmt.Errorf("--%s %q is not apply, describe or watch: %w", AddressFlag, step, redoubt.ErrInvalid)
}

// watchFiles keeps the result of search in a file until ctx is done.
func watchFiles(ctx context.Context, search func() []readdress.Mention, path string) error {
	for uptime.Sleep(ctx, filePoll) == nil {
		files, _ := readdress.BoundMentions(search(), readdress.MaxGuestFile/2) // the site shows fewer, and says so
		text, err := json.Marshal(files)
		if err == nil {
			err = vfs.WriteAtomic(vfs.OS, path, text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// PrepareGuest installs the units with which the copy of this VM takes new addresses. program is redoubtd.
func PrepareGuest(ctx context.Context, program string) error {
	if err := requireGuest(); err != nil {
		return err
	}
	values := map[string]string{"Program": program, "AddressFlag": AddressFlag}
	set, err := parseTemplates(values, "units/"+readdress.Unit, "guestunits/*")
	if err != nil {
		return err
	}
	for _, t := range set.Templates() {
		var text strings.Builder
		text.WriteString("# Made by \"redoubt vm prepare-guest\". To remove it: redoubt vm prepare-guest --remove\n")
		if err := t.Execute(&text, values); err != nil {
			return err
		}
		if path := filepath.Join(unitDir, t.Name()); !isInstalled(path, text.String()) {
			if err := writeUnit(path, text.String()); err != nil {
				return &redoubt.Error{Op: "write the systemd unit", Object: path, Err: err, Hint: "run the command as root"}
			}
		}
	}
	if err := systemctl(ctx, "enable", readdress.Unit, describeUnit, describeTimer, watchUnit); err != nil {
		return err
	}
	return errors.Join(systemctl(ctx, "start", describeUnit, describeTimer, watchUnit), vfs.OS.SyncDir(filepath.Join(unitDir, "sysinit.target.wants")))
}

// ReleaseGuest undoes PrepareGuest. A running copy keeps its new addresses until it reboots.
func ReleaseGuest(ctx context.Context) error {
	if err := requireGuest(); err != nil {
		return err
	}
	installed := slices.DeleteFunc([]string{readdress.Unit, describeUnit, describeTimer, watchUnit}, func(name string) bool { return !exists(filepath.Join(unitDir, name)) })
	paths := []string{readdress.FactsFile}
	for _, name := range installed {
		if err := systemctl(ctx, "disable", "--now", "--no-reload", name); err != nil {
			return err
		}
		paths = append(paths, filepath.Join(unitDir, name))
	}
	if err := removeUnits(paths...); err != nil {
		return &redoubt.Error{Op: "remove the systemd units", Err: err, Hint: "run the command as root"}
	}
	return systemctl(ctx, "daemon-reload")
}

func requireGuest() error {
	const op = "change the units for address rules"
	switch {
	case !exists(runtimeUnitDir):
		return &redoubt.Error{Op: op, Err: fmt.Errorf("this computer does not run systemd: %w", redoubt.ErrState), Hint: "give this VM its address by DHCP instead"}
	case exists(filepath.Join(unitDir, bootUnit)):
		return &redoubt.Error{Op: op, Err: fmt.Errorf("this computer is a protected server: %w", redoubt.ErrState), Hint: "redoubt server protect installs them, and redoubt server release removes them"}
	}
	return nil
}

package move

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// hookPath is the script through which libvirt asks Guard before it starts a domain. A move writes
// it, so the daemon's unit keeps /etc/libvirt writable for Remote. packaging/package/preremove.sh deletes it.
const hookPath = "/etc/libvirt/hooks/qemu.d/redoubt"

// RefusalPrefix begins the output by which `redoubt vm hook` refuses a start.
const RefusalPrefix = "Redoubt refuses the start: "

// hookScript returns the hook. If the program is missing, crashes or hangs, the script decides by
// itself, with fallbackScript. It can fail only on "prepare", which precedes every
// start and restore: a hook that failed on "reconnect" would have libvirt kill a running machine.
func hookScript(program, socket, records string) string {
	return fmt.Sprintf(`#!/bin/sh
# Written by "redoubt vm protect", and deleted when the last machine is released.
# It keeps domains from starting on the disks of a protected machine, or on its old images.
# It also removes Redoubt's bitmaps from images where they would prevent a revert to a snapshot.
[ "$2" = prepare ] || [ "$2" = release ] || exit 0
records=%s prefix=%s xml=$(cat)
%s
answer=$(printf '%%s\n' "$xml" | timeout -s KILL 20 %s --socket %s vm hook "$records" 2>/dev/null) || answer=$(fallback)
[ "$2" = prepare ] || exit 0
case $answer in
"$prefix"*)
	printf '%%s\n' "$answer" >&2
	exit 1
	;;
esac
`, shell.Quote(records), shell.Quote(RefusalPrefix), fallbackScript, shell.Quote(program), shell.Quote(socket))
}

// updateHook installs the hook if a machine of this host needs it, and deletes it otherwise.
// Protection works without the hook, so a failure is only a warning.
func (h *Host) updateHook(ctx context.Context) {
	if err := h.writeHook(ctx); err != nil {
		h.report.Warn(fmt.Sprintf("cannot update the libvirt hook %s, which stops other VMs from starting on protected disks: %v", hookPath, err))
	}
}

func (h *Host) writeHook(ctx context.Context) error {
	dir, err := os.Open(h.records)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil { // other machines may be moving too
		return err
	}
	records, err := guardedRecords(h.records)
	if err != nil {
		return err
	}
	// This file exists once libvirt has been told about the hook.
	loaded := filepath.Join(h.records, "hook.loaded")
	if len(records) == 0 && len(gateFiles(h.records, "")) == 0 {
		return errors.Join(removeFile(loaded), removeFile(hookPath), removeFile(filepath.Join(h.records, fallbackList)))
	}
	if err := writeFallbackList(h.records, records); err != nil {
		return err
	}
	program, err := h.program()
	if err != nil {
		return err
	}
	script := hookScript(program, filepath.Join(h.runDir, "admin.sock"), h.records)
	installed, _ := os.ReadFile(hookPath) // a missing hook differs from the script
	if _, err := os.Stat(loaded); err == nil && string(installed) == script && hookInstalled() {
		return nil
	}
	if err := errors.Join(removeFile(loaded), vfs.MakeDir(vfs.OS, filepath.Dir(hookPath), 0)); err != nil {
		return err
	}
	if err := vfs.WriteAtomic(vfs.OS, hookPath, []byte(script)); err != nil {
		return err
	}
	_ = runTool(ctx, nil, "restorecon", "-R", filepath.Dir(filepath.Dir(hookPath))) // only hosts with SELinux have it
	if err := errors.Join(os.Chmod(hookPath, 0o755), image{Path: hookPath}.sync()); err != nil {
		return err
	}
	// libvirt looks for hooks only when it starts or reloads.
	if err := h.virt.Reload(ctx); err != nil {
		return fmt.Errorf("%w; reload libvirt with systemctl", err)
	}
	time.Sleep(poll) // let the reload find the hook
	h.report.Say("installed the libvirt hook %s, and reloaded libvirt", hookPath)
	return vfs.WriteAtomic(vfs.OS, loaded, nil)
}

func hookInstalled() bool {
	st, err := os.Stat(hookPath)
	return err == nil && st.Mode()&0o100 != 0
}

func removeFile(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(os.Remove(path), vfs.OS.SyncDir(filepath.Dir(path)))
}

package groups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// VMs is the hypervisor of the groups with snapshot capture.
type VMs interface {
	// Unblock lets the VM of a group start.
	Unblock(group, uuid string) error
	// Forget removes what a deleted group has left with its VM.
	Forget(ctx context.Context, uuid string) error
}

// UseVMs gives the Registry the host's hypervisor. Call it before any command.
func (r *Registry) UseVMs(vms VMs) { r.vms = vms }

// CapturedVM returns the capture.vm and capture.exclude of a group. It does not wait for a change.
func (r *Registry) CapturedVM(group string) (uuid string, exclude []string) {
	settings := (*r.site.specs.Load())[group].Settings
	var g config.Group
	_ = g.Set(config.KeyCaptureExclude, settings[config.KeyCaptureExclude]) // any text is a list
	return settings[config.KeyCaptureVM], g.Capture.Exclude
}

// AddCapturedDisk adds a disk of its VM to a group with snapshot capture.
func (r *Registry) AddCapturedDisk(group, name string, size uint64) error {
	_, err := r.Change(Change{Spec: Spec{Name: group, Disks: []Disk{{Name: name, CapturedSize: config.Size(size)}}}})
	return err
}

// vmCleanup returns what is to be called once a group has been deleted. The bitmaps of a VM that
// has moved belong to its present host.
func (r *Registry) vmCleanup(group string) func(context.Context) error {
	uuid, _ := r.CapturedVM(group)
	g, _ := r.served(group)
	return func(ctx context.Context) error {
		moved := g != nil && g.Role().Moved
		if uuid == "" || r.vms == nil || moved {
			return nil
		}
		return r.vms.Forget(context.WithoutCancel(ctx), uuid)
	}
}

// unblockVM comes before a group leaves the list, so that no crash leaves a block without its group.
func (r *Registry) unblockVM(s Spec) error {
	if uuid := s.Settings[config.KeyCaptureVM]; uuid != "" && r.vms != nil {
		return r.vms.Unblock(s.Name, uuid)
	}
	return nil
}

// Captured reports whether the group uses snapshot capture.
func (g Group) Captured() bool { return g.config.Capture.Every() > 0 }

func (d Disk) captured() bool { return config.Disk(d).Captured() }

// checkSameCapture refuses a change of the capture mode or of the VM, and an image that nothing could write to.
func checkSameCapture(was, next record) error {
	captured := slices.ContainsFunc(was.Disks, Disk.captured)
	mixed := slices.ContainsFunc(next.Disks[len(was.Disks):], func(d Disk) bool { return d.captured() != captured })
	switch {
	case mixed:
		return &redoubt.Error{Op: "add a disk to group", Object: was.Name, Err: fmt.Errorf("all disks of a group must have the same capture mode: %w", redoubt.ErrState),
			Hint: "with snapshot capture, attach the disk to the VM, and it is added automatically"}
	case was.Settings[config.KeyCaptureVM] != next.Settings[config.KeyCaptureVM]:
		return &redoubt.Error{Op: "set", Object: config.KeyCaptureVM, Err: fmt.Errorf("the VM of a group cannot be changed: %w", redoubt.ErrState),
			Hint: "run redoubt vm protect for the other VM"}
	case was.isServer() != next.isServer():
		return &redoubt.Error{Op: "set", Object: config.KeyCaptureServer, Err: fmt.Errorf("the kind of a group cannot be changed: %w", redoubt.ErrState),
			Hint: "use redoubt server protect and redoubt server release"}
	}
	return nil
}

func (s Spec) isServer() bool { return s.Settings[config.KeyCaptureServer] == "true" }

// setServerDefaults gives a server a small journal in memory, and a short interval.
func setServerDefaults(g *config.Group, c *config.Config) {
	g.Journal.Dir, g.Journal.Max, g.Journal.Segment = filepath.Join(server.MemoryDir(c.RunDir), "journal"), 128*config.MiB, 8*config.MiB
	g.Memory, g.Capture.Interval = 32*config.MiB, config.Duration(5*time.Second)
}

func (s Spec) hasDefinition() bool { return s.Settings[config.KeyCaptureVM] != "" || s.isServer() }

// definitionPath is the image of a captured VM's definition disk, which the Registry creates and deletes.
func (r *Registry) definitionPath(group string) string {
	return filepath.Join(r.cfg.DataDir, "definitions", group+".img")
}

// withDefinition returns the disks of a new group, with the definition disk if it captures a VM.
func (r *Registry) withDefinition(s Spec) []Disk {
	if !s.hasDefinition() {
		return s.Disks
	}
	disks := slices.DeleteFunc(slices.Clone(s.Disks), func(d Disk) bool { return d.Name == vm.DefinitionDisk })
	return append(disks, Disk{Name: vm.DefinitionDisk, Path: r.definitionPath(s.Name), Format: "raw"})
}

func (r *Registry) makeDefinition(s Spec) error {
	if !s.hasDefinition() {
		return nil
	}
	path := r.definitionPath(s.Name)
	if err := vfs.MakeDir(vfs.OS, filepath.Dir(path), 1); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(vm.DefinitionSize), f.Sync(), f.Close(), vfs.OS.SyncDir(filepath.Dir(path)))
}

// removeDefinition deletes the image, unless the group's folder is still there and needs it.
func (r *Registry) removeDefinition(group string) error {
	if _, err := os.Stat(filepath.Join(r.cfg.DataDir, "groups", group, "group.json")); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(r.definitionPath(group)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

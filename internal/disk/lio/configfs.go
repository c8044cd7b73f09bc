package lio

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

const root = "/sys/kernel/config/target"

// get returns an attribute, or "" if its object does not exist.
func get(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.TrimSpace(string(b))
}

// set takes pairs of a name and a value, and writes the attributes that differ. Its errors contain no value.
func set(dir string, pairs ...string) error {
	for i := 0; i < len(pairs); i += 2 {
		if get(dir, pairs[i]) == pairs[i+1] {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, pairs[i]), []byte(pairs[i+1]), 0); err != nil {
			return err
		}
	}
	return nil
}

// children returns the names of the entries in dir that have the given type.
func children(dir string, kind fs.FileMode) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.Type() == kind {
			names = append(names, e.Name())
		}
	}
	return names
}

// link creates the LUN dir, and points it to a backstore or to another LUN.
func link(dir, to string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil || len(children(dir, fs.ModeSymlink)) > 0 {
		return err
	}
	return os.Symlink(to, filepath.Join(dir, "disk"))
}

// remove deletes objects and their links, in order. The kernel deletes their attributes.
func remove(dirs ...string) error {
	for _, dir := range dirs {
		for _, name := range children(dir, fs.ModeSymlink) {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// mkdirWith creates a directory that needs a kernel module, and loads the module if that fails.
func mkdirWith(module, dir string) error {
	mkdir := func() error {
		if err := os.Mkdir(dir, 0o755); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	}
	if mkdir() == nil {
		return nil
	}
	out, loadErr := exec.Command("modprobe", module).CombinedOutput()
	err := mkdir()
	switch {
	case err == nil:
		return nil
	case loadErr != nil:
		return &redoubt.Error{Op: "load the kernel module", Object: module,
			Err:  fmt.Errorf("%s: %w", cmp.Or(string(bytes.TrimSpace(out)), loadErr.Error()), redoubt.ErrUnavailable),
			Hint: "install the kernel's modules, or use a kernel that has the iSCSI target (LIO)"}
	}
	return &redoubt.Error{Op: "use the kernel module", Object: module, Err: err, Hint: "check that configfs is mounted: run `systemctl start sys-kernel-config.mount`"}
}

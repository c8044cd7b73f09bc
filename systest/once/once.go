// Package once fills folders that many test processes share, such as an installed
// system or the programs of a release.
package once

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Fill creates dir unless it exists. It calls fill with an empty folder, and renames
// that to dir if fill succeeds. Other processes that want the same dir wait meanwhile.
func Fill(dir string, fill func(empty string) error) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return &os.PathError{Op: "lock", Path: lock.Name(), Err: err}
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	empty, err := os.MkdirTemp(filepath.Dir(dir), "unfinished")
	if err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(empty, 0o755), fill(empty)); err != nil {
		return errors.Join(err, os.RemoveAll(empty))
	}
	return os.Rename(empty, dir)
}

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Evict has the host's page cache drop the clean pages of the file at path.
func Evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

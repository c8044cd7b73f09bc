package vfs

import (
	"errors"
	"os"
)

// Evict has the host's page cache drop the clean pages of the file at path.
func Evict(path string) error {
	f, err := osFS{}.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.(*osFile).Uncache(0, 0), f.Close()) // no length: to its end
}

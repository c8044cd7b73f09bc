package blockdev

import (
	"errors"
	"fmt"
	"os"

	"github.com/redoubt-dr/redoubt"
)

// SizeOf returns the size in bytes of the file or block device at path, also while
// somebody uses it. Errors are those of OpenImage.
func SizeOf(path string) (uint64, error) {
	device, err := findImage(path)
	if err != nil {
		return 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, &redoubt.Error{Op: "open disk", Object: path, Err: err}
	}
	defer f.Close()
	im := Image{f: f, fd: int(f.Fd()), path: path, device: device}
	n, err := im.measure()
	if err != nil {
		return 0, &redoubt.Error{Op: "open disk", Object: path, Err: err}
	}
	return n, nil
}

// findImage reports whether path is a block device; what is neither that nor a
// regular file is refused.
func findImage(path string) (device bool, err error) {
	fail := func(err error, hint string) (bool, error) {
		return false, &redoubt.Error{Op: "open disk", Object: path, Hint: hint, Err: err}
	}
	st, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fail(fmt.Errorf("%w: %w", redoubt.ErrNotFound, err), "check that the image's file system is mounted; for a new disk, create the image first, for example with: truncate -s 10G "+path+"; never replace the image of a disk that is already protected with an empty file")
	case err != nil:
		return fail(err, "")
	}
	device = st.Mode()&os.ModeDevice != 0 && st.Mode()&os.ModeCharDevice == 0
	if !device && !st.Mode().IsRegular() {
		return fail(fmt.Errorf("the image is neither a regular file nor a block device: %w", redoubt.ErrInvalid), "")
	}
	return device, nil
}

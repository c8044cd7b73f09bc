package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// Detached reports whether path is known to lead to no file, or to another file than the open f.
// What is written to f would then be missing after a restart. It is false unless f is an *os.File
// or leads to a file of OS.
func Detached(f any, path string) bool {
	if wrapper, ok := f.(interface{ Unwrap() File }); ok {
		f = wrapper.Unwrap()
	}
	if own, ok := f.(*osFile); ok {
		f = own.f
	}
	file, ok := f.(*os.File)
	if !ok {
		return false
	}
	named, err := os.Stat(path)
	open, closed := file.Stat()
	replaced := err == nil && !os.SameFile(open, named)
	return closed == nil && (replaced || errors.Is(err, fs.ErrNotExist))
}

package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// unwrap returns the file under all wrappers of f.
func unwrap(f any) any {
	for {
		wrapper, ok := f.(interface{ Unwrap() File })
		if !ok {
			return f
		}
		f = wrapper.Unwrap()
	}
}

// HostFile returns f if it is an *os.File, or the one that it leads to if it is a file of OS.
func HostFile(f any) (_ *os.File, ok bool) {
	f = unwrap(f)
	if own, ok := f.(*osFile); ok {
		return own.f, true
	}
	file, ok := f.(*os.File)
	return file, ok
}

// Detached reports whether path is known to lead to no file, or to another file than the open f.
// What is written to f would then be missing after a restart. It is false unless f has a HostFile.
func Detached(f any, path string) bool {
	file, ok := HostFile(f)
	if !ok {
		return false
	}
	named, err := os.Stat(path)
	open, closed := file.Stat()
	replaced := err == nil && !os.SameFile(open, named)
	return closed == nil && (replaced || errors.Is(err, fs.ErrNotExist))
}

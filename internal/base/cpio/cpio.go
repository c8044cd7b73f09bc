// Package cpio writes an initramfs, in the format "newc" of the kernel's
// Documentation/driver-api/early-userspace/buffer-format.rst.
package cpio

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

// Writer adds missing directories by itself, and ignores a name that it already has. Close returns its first error.
type Writer struct {
	w   io.Writer
	has map[string]bool
	err error
}

// NewWriter starts an archive.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w, has: map[string]bool{".": true}} }

// Dir adds a directory.
func (a *Writer) Dir(name string) { a.add(name, 0o040755, nil) }

// File adds an executable file.
func (a *Writer) File(name string, content []byte) { a.add(name, 0o100755, content) }

// Copy is File with the content of a file of this computer.
func (a *Writer) Copy(name, from string) {
	content, err := os.ReadFile(from)
	a.err = cmp.Or(a.err, err)
	a.File(name, content)
}

// Close ends the archive, and does not close the underlying writer.
func (a *Writer) Close() error {
	a.add("TRAILER!!!", 0, nil)
	return a.err
}

func (a *Writer) add(name string, mode int, content []byte) {
	if name = strings.TrimPrefix(path.Clean(name), "/"); a.has[name] {
		return
	}
	a.Dir(path.Dir(name))
	a.has[name] = true
	// The fields are inode, mode, owner and group, links, time, size, four device numbers, the name's size and a checksum.
	a.write(fmt.Appendf(nil, "070701%08X%08X%016X%08X%08X%08X%032X%08X%08X%s\x00", len(a.has), mode, 0, 1, 0, len(content), 0, len(name)+1, 0, name))
	a.write(content)
}

// write pads p to a multiple of four bytes.
func (a *Writer) write(p []byte) {
	for _, b := range [][]byte{p, make([]byte, -len(p)&3)} {
		if a.err == nil {
			_, a.err = a.w.Write(b)
		}
	}
}

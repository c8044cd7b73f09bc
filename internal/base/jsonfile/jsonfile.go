// Package jsonfile stores a value in a small file of three lines: a name and a format version,
// the value as JSON, and the CRC32C of that JSON in hexadecimal.
package jsonfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// maxSize is the size of the largest file, in bytes.
const maxSize = 32 << 20

// A Format is the first line of a file, such as "redoubt-policies 1".
type Format struct {
	Name    string
	Version int
}

// Write replaces the file atomically and durably.
func (f Format) Write(fsys vfs.FS, path string, v any) error {
	b, err := f.Encode(v)
	if err != nil {
		return err
	}
	if len(b) > maxSize {
		return fmt.Errorf("%s would be larger than %d MiB: %w", path, maxSize>>20, redoubt.ErrInvalid)
	}
	return vfs.WriteAtomic(fsys, path, b)
}

// Encode returns the content of the file, for a caller that writes it in another way.
func (f Format) Encode(v any) ([]byte, error) {
	line, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return f.frame(line), nil
}

// Read decodes the file into v. Its error wraps fs.ErrNotExist if there is no such file,
// redoubt.ErrVersion if the format is newer, and redoubt.ErrCorrupt if the file is damaged.
func (f Format) Read(fsys vfs.FS, path string, v any) error {
	b, err := vfs.ReadFile(fsys, path, maxSize)
	if err != nil {
		return err
	}
	return f.Decode(b, v)
}

func (f Format) frame(line []byte) []byte {
	return fmt.Appendf(nil, "%s %d\n%s\n%08x\n", f.Name, f.Version, line, redoubt.Checksum(line))
}

// Decode is Read for the content of a file.
func (f Format) Decode(b []byte, v any) error {
	head, rest, _ := bytes.Cut(b, []byte("\n"))
	if number, ok := bytes.CutPrefix(head, []byte(f.Name+" ")); ok {
		if version, err := strconv.Atoi(string(number)); err == nil && version > f.Version {
			return fmt.Errorf("the file has format version %d: %w", version, redoubt.ErrVersion)
		}
	}
	if line, _, _ := bytes.Cut(rest, []byte("\n")); !bytes.Equal(b, f.frame(line)) || json.Unmarshal(line, v) != nil {
		return fmt.Errorf("the file is damaged: %w", redoubt.ErrCorrupt)
	}
	return nil
}

package vfs

import (
	"fmt"
	"io"
	"os"

	"github.com/redoubt-dr/redoubt"
)

// ReadFile returns the content of a file. One of more than limit bytes is redoubt.ErrCorrupt.
func ReadFile(fsys FS, path string, limit int64) ([]byte, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, 0, limit+1))
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("the file is larger than %d bytes: %w", limit, redoubt.ErrCorrupt)
	}
	return b, err
}

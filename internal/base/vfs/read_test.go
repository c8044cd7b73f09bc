package vfs_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestReadFileKeepsToItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := vfs.WriteAtomic(vfs.OS, path, []byte("four")); err != nil {
		t.Fatal(err)
	}
	if b, err := vfs.ReadFile(vfs.OS, path, 4); string(b) != "four" || err != nil {
		t.Errorf("at the limit: %q, %v", b, err)
	}
	if _, err := vfs.ReadFile(vfs.OS, path, 3); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("above the limit: %v", err)
	}
}

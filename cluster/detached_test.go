package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTheLogsOwnFilesAreWatched(t *testing.T) {
	dir := t.TempDir()
	s := openStoreAt(t, dir)
	defer s.close()
	noErr(t, append1(s, []byte("entry")))
	files := walFiles{dir: filepath.Join(dir, walDir)}
	files.look()

	// A full disk makes the node delete its reserve, and create it again when there is room.
	old, err := os.Open(filepath.Join(files.dir, reserveFile)) // While it is open, the new file gets another inode.
	noErr(t, err)
	defer old.Close()
	room := reserve{dir: files.dir}
	room.spend()
	room.keep()
	if files.look() {
		t.Error("a new reserve counts as a replaced log")
	}

	segments, err := filepath.Glob(filepath.Join(files.dir, "*.wal"))
	noErr(t, err)
	noErr(t, os.Remove(segments[0]))
	if files.look(); !files.look() {
		t.Error("the deletion of the only log file was not noticed")
	}
}

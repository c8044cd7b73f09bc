package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// A link appears at the name while the file is written.
func TestOutputSparesOtherFiles(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ named, replace bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		dir := t.TempDir()
		path, victim := filepath.Join(dir, "out"), filepath.Join(dir, "victim")
		check(WriteOutput(victim, []byte("precious"), 0o600, false))
		o, err := CreateOutput(path, 0o600, c.replace)
		check(err)
		if c.named { // as on a file system without O_TMPFILE
			check(o.Close())
			check(o.createNamed(0o600))
		}
		_, err = o.WriteString("new")
		check(err)
		check(os.Symlink(victim, path))
		if err := CheckOutput(path, c.replace); errors.Is(err, redoubt.ErrExists) == c.replace {
			t.Errorf("%+v: a link to a file: %v", c, err)
		}
		if err := o.Commit(); c.replace && (err != nil || readAll(t, OS, path) != "new") || !c.replace && !errors.Is(err, redoubt.ErrExists) {
			t.Errorf("%+v: commit: %v", c, err)
		}
		check(o.Close())
		if left, err := os.ReadDir(dir); err != nil || len(left) != 2 || readAll(t, OS, victim) != "precious" {
			t.Errorf("%+v: the folder has %v (%v), and the other file %q", c, left, err, readAll(t, OS, victim))
		}
	}
}

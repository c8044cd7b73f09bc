package filetree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func entry(path string, mode uint32) *adminv1.TreeEntry {
	return &adminv1.TreeEntry{Path: []byte(path), Mode: mode, Size: 3, Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}
}

func newExtractor(to string, o Options) (*Extractor, error) {
	dir, name, err := OpenParent(to)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return NewExtractorIn(dir, name, o)
}

// extract sends entries to an extractor, and finishes the tree unless it is interrupted.
func extract(t *testing.T, to string, replace, interrupted bool, entries ...*adminv1.TreeEntry) Counts {
	t.Helper()
	x, err := newExtractor(to, Options{Replace: replace})
	must(t, err)
	for _, e := range entries {
		must(t, x.Entry(e), x.Data(0, []byte("new")))
	}
	if !interrupted {
		must(t, x.End())
	}
	must(t, x.Close())
	return x.Counts
}

func TestRepeatingAnInterruptedCopyRestoresModes(t *testing.T) {
	to := filepath.Join(t.TempDir(), "to")
	tree := []*adminv1.TreeEntry{entry(".", unix.S_IFDIR|0o755), entry("dir", unix.S_IFDIR|0o750), entry("dir/file", unix.S_IFREG|0o640)}
	extract(t, to, false, true, tree...)
	if left, err := os.ReadDir(filepath.Join(to, "dir")); err != nil || len(left) > 0 {
		t.Fatalf("the interrupted copy has left %v, %v", left, err)
	}
	extract(t, to, true, false, tree...)
	for _, e := range tree {
		info, err := os.Stat(filepath.Join(to, string(e.Path)))
		must(t, err)
		if got, want := info.Mode().Perm(), fs.FileMode(e.Mode).Perm(); got != want {
			t.Errorf("%s has the mode %v, want %v", e.Path, got, want)
		}
	}
}

// Links that an earlier copy has left in the destination are kept or replaced, but never followed.
func TestLinksInTheDestinationAreNotFollowed(t *testing.T) {
	for _, replace := range []bool{false, true} {
		to, outside := t.TempDir(), t.TempDir()
		mine := filepath.Join(outside, "file")
		must(t, os.WriteFile(mine, []byte("old"), 0o600),
			os.Symlink(outside, filepath.Join(to, "dir")), os.Symlink(mine, filepath.Join(to, "file")), os.Link(mine, filepath.Join(to, "hard")))
		link := entry("link", unix.S_IFREG|0o666)
		link.HardLink = []byte("../" + filepath.Base(outside) + "/file")
		counts := extract(t, to, replace, false, entry(".", unix.S_IFDIR|0o777), entry("dir", unix.S_IFDIR|0o777), entry("dir/file", unix.S_IFREG|0o666),
			entry("file", unix.S_IFREG|0o666), entry("hard", unix.S_IFREG|0o666), link)
		text, err := os.ReadFile(mine)
		info, statErr := os.Stat(mine)
		must(t, err, statErr)
		if want := map[bool]uint64{false: 4, true: 1}[replace]; string(text) != "old" || info.Mode() != 0o600 || counts.Existing != want {
			t.Errorf("replace %v: the file outside has %q and the mode %v; %+v", replace, text, info.Mode(), counts)
		}
	}
}

func TestRestoreInPlaceSparesMountsAndPrivilegedPrograms(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test mounts a file system, which needs root")
	}
	to := t.TempDir()
	must(t, os.Mkdir(to+"/db", 0o755), unix.Mount("tmpfs", to+"/db", "tmpfs", 0, "size=1m"))
	defer func() { must(t, unix.Unmount(to+"/db", 0)) }()
	want := map[string]string{"/db/table": "live", "/plain": "\x00\x00\x00", "/sudo": "live"}
	for name := range want {
		must(t, os.WriteFile(to+name, []byte("live"), 0o644))
	}
	x, err := newExtractor(to, Options{Replace: true, InPlace: true})
	must(t, err)
	must(t, x.Entry(entry(".", unix.S_IFDIR|0o755)), x.Entry(entry("db", unix.S_IFDIR|0o755)), x.Entry(entry("db/table", unix.S_IFREG|0o644)),
		x.Entry(entry("plain", unix.S_IFREG|0o644)), x.Entry(entry("sudo", unix.S_IFREG|0o4755)), x.End(), x.Close())
	for name, content := range want {
		if got, err := os.ReadFile(to + name); err != nil || string(got) != content {
			t.Errorf("%s has %q (%v), want %q", name, got, err, content)
		}
	}
	if x.Incomplete() == nil {
		t.Error("the restore counts as complete")
	}
}

func TestReplaceRestoresTheModesOfDirectories(t *testing.T) {
	for _, inPlace := range []bool{false, true} {
		to := t.TempDir()
		must(t, os.Mkdir(to+"/dir", 0o700), os.Chmod(to+"/dir", 0o777), os.Chmod(to, 0o777))
		check := func(name string, want fs.FileMode) {
			t.Helper()
			if info, err := os.Stat(to + name); err != nil || info.Mode().Perm() != want {
				t.Errorf("in place %v: %q is %v (%v), want the mode %v", inPlace, name, info, err, want)
			}
		}
		x, err := newExtractor(to, Options{Replace: true, InPlace: inPlace})
		must(t, err)
		must(t, x.Entry(entry(".", unix.S_IFDIR|0o755)), x.Entry(entry("dir", unix.S_IFDIR|0o750)), x.Entry(entry("dir/file", unix.S_IFREG|0o644)))
		check("/dir", 0o750) // before the file appears in it
		must(t, x.End(), x.Close())
		check("/dir/file", 0o644)
		check("", map[bool]fs.FileMode{false: 0o777, true: 0o755}[inPlace])
	}
}

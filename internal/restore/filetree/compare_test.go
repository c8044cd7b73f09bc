package filetree

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// listing has a directory for each name that ends with a slash, and damage for each that ends with "!".
func listing(names ...string) Listing {
	return func(yield func(*Item, error) bool) {
		for _, name := range names {
			i := &Item{TreeEntry: entry(name, unix.S_IFREG)}
			if dir, ok := strings.CutSuffix(name, "/"); ok {
				i.TreeEntry = entry(dir, unix.S_IFDIR)
			} else if damaged, ok := strings.CutSuffix(name, "!"); ok {
				i = problemItem(damaged, "damaged")
			}
			if !yield(i, nil) {
				return
			}
		}
	}
}

func TestDamageIsNotReportedAsAChange(t *testing.T) {
	whole := listing("./", "-", "a/", "a/x", "a/y", "a.b", "c/", "c/x", "d")
	damaged := listing("./", "-", "a/", "a/x", "a!", "a.b", "c!", "d")
	for _, trees := range [][2]Listing{{whole, damaged}, {damaged, whole}} {
		var got []string
		must(t, Compare(trees[0], trees[1], func(p Pair) error {
			if p.Unknown != nil {
				p.Path += "!"
			} else if p.Old == nil || p.New == nil {
				p.Path += " on one side"
			}
			got = append(got, p.Path)
			return nil
		}))
		if want := []string{".", "-", "a", "a/x", "a!", "a.b", "c!", "d"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestABrokenListingIsNotReportedAsAChange(t *testing.T) {
	broken := func(yield func(*Item, error) bool) { yield(nil, unix.EIO) }
	err := Compare(listing("./", "a"), broken, func(p Pair) error { return errors.New(p.Path) })
	if !errors.Is(err, unix.EIO) {
		t.Fatal(err)
	}
}

func openDir(t *testing.T, name string) *os.File {
	t.Helper()
	dir, err := os.Open(name)
	must(t, err)
	t.Cleanup(func() { must(t, dir.Close()) })
	return dir
}

func TestLiveListingFollowsNoLinks(t *testing.T) {
	top := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(top, "a/b"), 0o700), os.WriteFile(filepath.Join(top, "a.b"), nil, 0o600), os.Symlink("a", filepath.Join(top, "link")))
	dir := openDir(t, top)
	for name, want := range map[string][]string{"": {".", "a", "a/b", "a.b", "link"}, "link": {"."}, "link/b": {"!"}, "a/b": {"."}, "gone": nil, "gone/b": nil} {
		var got []string
		for i, err := range Live(dir, name) {
			if must(t, err); i.Problem != "" {
				i.Path = []byte("!")
			}
			got = append(got, string(i.Path))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q has %q, want %q", name, got, want)
		}
	}
}

func TestLiveListingStopsAtMountPoints(t *testing.T) {
	for _, name := range []string{"proc", "proc/sys"} {
		for i := range maps.Collect(Live(openDir(t, "/"), name)) {
			if !i.Mount {
				t.Fatalf("%s: got %v", name, i)
			}
		}
	}
}

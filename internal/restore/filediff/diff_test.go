package filediff

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// trees returns the directories old and new in a temporary one.
func trees(t *testing.T) (top string, old, next Live) {
	t.Helper()
	top = t.TempDir()
	dir, err := os.Open(top)
	must(t, err, os.Mkdir(top+"/old", 0o700), os.Mkdir(top+"/new", 0o700))
	t.Cleanup(func() { must(t, dir.Close()) })
	return top, Live{dir, "old"}, Live{dir, "new"}
}

func changes(t *testing.T, old, next Tree, o Options) (all []Change) {
	t.Helper()
	must(t, Compare(t.Context(), old, next, o, func(c Change) error { all = append(all, c); return nil }))
	return all
}

func summaries(t *testing.T, old, next Tree, o Options) (lines []string) {
	t.Helper()
	for _, c := range changes(t, old, next, o) {
		if c.Unknown != nil {
			lines = append(lines, c.Path+": "+c.Unknown.Problem)
		} else {
			lines = append(lines, c.Summary(c.Path))
		}
	}
	return lines
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

func TestPatchAndGNUDiffAgree(t *testing.T) {
	top, old, next := trees(t)
	rng := rand.New(rand.NewPCG(87, 1))
	words := []string{"a\n", "b\n", "\n", "c\r\n", "--- x\n", "@@ -1 +1 @@\n", "\\ No newline\n", "caf\xe9\n", "\x1b[2J\n", ".\n"}
	line := func() string {
		if rng.IntN(2) == 0 {
			return fmt.Sprintln(rng.Uint32())
		}
		return words[rng.IntN(len(words))]
	}
	names := []string{"plain", "a b ", "q\"\\", "new\nline", "caf\xe9", "é\t\u202e", "-"}
	for i := range 300 {
		var lines []string
		for range 1 + rng.IntN(40) {
			lines = append(lines, line())
		}
		for _, side := range []string{"old", "new"} {
			if text := strings.Join(lines, "") + "end\n"[:rng.IntN(5)]; rng.IntN(10) > 0 {
				must(t, os.WriteFile(filepath.Join(top, side, fmt.Sprint(names[i%len(names)], i)), []byte(text), 0o600))
			}
			for range rng.IntN(4) {
				at := rng.IntN(len(lines))
				lines = slices.Replace(lines, at, min(at+rng.IntN(3), len(lines)), line())
			}
		}
	}
	run := func(input, script string) string {
		c := exec.Command("bash", "-ec", script)
		c.Dir, c.Stdin = top, strings.NewReader(input)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	var patch strings.Builder
	all := changes(t, old, next, Options{Text: true})
	for _, c := range all {
		patch.WriteString(c.Summary(c.Path) + "\n" + c.Unified(c.Path, "point 1:2", "live"))
	}
	if want := run("", "LC_ALL=C diff -qr old new | grep -acE '^(Files|Only in) '"); fmt.Sprint(len(all)) != want {
		t.Errorf("%d files differ, and GNU diff finds %s", len(all), want)
	}
	run(patch.String(), "cp -r new back; cat >p; patch -d back -RfsF0 -p1 <p; diff -r old back; patch -d old -fsF0 -p1 <p; diff -r old new")
}

func TestEachKindOfChange(t *testing.T) {
	top, old, next := trees(t)
	write := func(name, text string) error { return os.WriteFile(filepath.Join(top, name), []byte(text), 0o600) }
	must(t, write("old/binary", "a\x00b"), write("new/binary", "a\x00c"), write("new/empty", ""), write("old/gone", "x"),
		os.Symlink("a", top+"/old/link"), os.Symlink("b", top+"/new/link"), write("old/mode", "x"), write("new/mode", "x"), os.Chmod(top+"/new/mode", 0o400),
		write("old/same", "x"), write("new/same", "x"), write("old/type", "x"), unix.Mkfifo(top+"/new/type", 0o600))
	expect(t, summaries(t, old, next, Options{Text: true}), "changed binary: content (binary)", "added   empty: file", "deleted gone: file",
		"changed link: target a -> b", "changed mode: mode 0600 -> 0400", "changed type: type file -> pipe")
}

func TestLargeFilesAreComparedWhateverTheirHoles(t *testing.T) {
	top, old, next := trees(t)
	const size = 1 << 40
	write := func(name string, at int64, b []byte) {
		f, err := os.OpenFile(filepath.Join(top, name), os.O_WRONLY|os.O_CREATE, 0o600)
		must(t, err)
		_, err = f.WriteAt(b, at)
		must(t, err, f.Truncate(size), f.Close())
	}
	write("old/file", 5000, []byte("x"))
	write("new/file", 0, append(make([]byte, 5000), append([]byte("x"), make([]byte, 2<<20)...)...))
	expect(t, summaries(t, old, next, Options{}))
	write("new/file", size-1, []byte("x"))
	expect(t, summaries(t, old, next, Options{}), "changed file: content")
}

// onePoint is a point whose tree is a file with this content, or a directory with that file.
// Its metadata depends only on the size. sent counts the bytes of content.
func onePoint(name string, content []byte, sent *int) Point {
	return func(_ context.Context, r *adminv1.ReadTreeRequest, sink admin.TreeSink) error {
		err := sink.Begin(&adminv1.TreeHeader{})
		if name != "." && err == nil {
			err = sink.Entry(&adminv1.TreeEntry{Path: []byte("."), Mode: unix.S_IFDIR})
		}
		if err == nil {
			err = sink.Entry(&adminv1.TreeEntry{Path: []byte(name), Mode: unix.S_IFREG, Size: uint64(len(content)), Changed: &timestamppb.Timestamp{}})
		}
		for off := 0; off < len(content) && !r.NoContent && err == nil; off += 1 << 16 {
			b := content[off:min(off+1<<16, len(content))]
			*sent += len(b)
			err = sink.Data(uint64(off), b)
		}
		return err
	}
}

func TestContentThatTheMetadataDoesNotShow(t *testing.T) {
	var sent int
	compare := func(name string, o Options) []string {
		return summaries(t, onePoint(name, []byte("old"), &sent), onePoint(name, []byte("new"), &sent), o)
	}
	expect(t, compare(".", Options{}), "changed .: content")
	expect(t, compare("file", Options{}))
	expect(t, compare("file", Options{AllContent: true}), "changed file: content")
}

func TestAnEarlyDifferenceEndsTheReading(t *testing.T) {
	a, sent := make([]byte, 2*MaxText), 0
	b := bytes.Clone(a)
	b[100] = 1
	expect(t, summaries(t, onePoint(".", a, &sent), onePoint(".", b, &sent), Options{}), "changed .: content")
	if sent > MaxText {
		t.Errorf("%d bytes were read", sent)
	}
}

func TestUnreadableContentIsNeitherEqualNorChanged(t *testing.T) {
	good := onePoint("file", make([]byte, 9), new(int))
	for problem, read := range map[string]func(admin.TreeSink) error{
		errNotSent.Error(): func(admin.TreeSink) error { return nil },
		"bad block": func(s admin.TreeSink) error {
			return errors.Join(s.Entry(&adminv1.TreeEntry{Path: []byte("file"), Size: 9}), s.Damage(&adminv1.TreeDamage{Path: []byte("file"), Problem: "bad block"}))
		},
	} {
		damaged := func(ctx context.Context, r *adminv1.ReadTreeRequest, sink admin.TreeSink) error {
			if r.NoContent {
				return good(ctx, r, sink)
			}
			return read(sink)
		}
		expect(t, summaries(t, good, Point(damaged), Options{AllContent: true}), "file: "+problem)
	}
}

func TestALongListingGoesThroughAFile(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const count = 3 * spoolMemory / 4000
	item := func(i int) *filetree.Item {
		return &filetree.Item{TreeEntry: &adminv1.TreeEntry{Path: fmt.Appendf(nil, "%04000d", i)}, Problem: "damaged"[:i%2]}
	}
	got := 0
	for i, err := range spooled(func(yield func(*filetree.Item, error) bool) {
		for i := 0; i < count && yield(item(i), nil); {
			i++
		}
	}) {
		if must(t, err); !bytes.Equal(i.Path, item(got).Path) || i.Problem != item(got).Problem {
			t.Fatalf("item %d is wrong", got)
		}
		got++
	}
	if left, err := os.ReadDir(os.TempDir()); got != count || len(left) > 0 || err != nil {
		t.Errorf("got %d of %d items, and left %v: %v", got, count, left, err)
	}
}

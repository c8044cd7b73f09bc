package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filediff"
)

// contentMark begins the content of every file in the images below, and occurs nowhere else in them.
const contentMark = "content of "

// countedImage is a point of one disk, which counts the files whose content is read from it.
type countedImage struct {
	*os.File
	size     uint64
	contents int
}

func (*countedImage) Position() redoubt.Position { return redoubt.Position{} }

func (i *countedImage) Disks() []redoubt.Disk { return []redoubt.Disk{{Name: "a", Size: i.size}} }

func (i *countedImage) ReadAt(_ redoubt.DiskID, p []byte, off uint64) error {
	_, err := i.File.ReadAt(p, int64(off))
	i.contents += bytes.Count(p, []byte(contentMark))
	return err
}

func (i *countedImage) readTree(ctx context.Context, r *adminv1.ReadTreeRequest, sink admin.TreeSink) error {
	return (&openPoint{ctx: ctx, view: i, path: "a/tree"}).sendTree(r, func(m *adminv1.ReadTreeResponse) error {
		switch part := m.Part.(type) {
		case *adminv1.ReadTreeResponse_Header:
			return sink.Begin(part.Header)
		case *adminv1.ReadTreeResponse_Entry:
			return sink.Entry(part.Entry)
		case *adminv1.ReadTreeResponse_Data:
			return sink.Data(part.Data.Off, part.Data.Data)
		case *adminv1.ReadTreeResponse_Damage:
			return sink.Damage(part.Damage)
		}
		return nil
	})
}

// tenChanges makes two ext4 images with so many files, and returns the paths of the ten that differ.
// These keep their size, modification time and inode.
func tenChanges(t testing.TB, files int) (old, next *countedImage, changed []string) {
	dir := t.TempDir()
	for i := range files {
		name := fmt.Sprintf("%03d/%05d", i/500, i)
		full := filepath.Join(dir, "root/tree", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(full), 0o700), os.WriteFile(full, []byte(contentMark+name+"\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
		if i%(files/10) == 7 {
			changed = append(changed, name)
		}
	}
	const script = `PATH=$PATH:/usr/sbin:/sbin; mkfs.ext4 -q -b 1024 -I 256 -O ^has_journal,^inline_data -N $(($0 + 1000)) -d root old $(($0 * 2 + 8192))k; cp old new
		for f; do echo "zap_block -f tree/$f -o 12 -l 1 -p 33 0"; echo "set_inode_field tree/$f ctime 20200101000000"; done | debugfs -wf - new`
	c := exec.Command("bash", append([]string{"-ec", script, fmt.Sprint(files)}, changed...)...)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	open := func(name string) *countedImage {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return &countedImage{File: f, size: uint64(files*2+8192) << 10}
	}
	return open("old"), open("new"), changed
}

// checkContentReads compares two images, and checks the result and how many files were read in each.
func checkContentReads(t testing.TB, old, next *countedImage, o filediff.Options, changed []string, reads int) {
	t.Helper()
	old.contents, next.contents = 0, 0
	var got []string
	err := filediff.Compare(t.Context(), filediff.Point(old.readTree), filediff.Point(next.readTree), o, func(c filediff.Change) error {
		got = append(got, c.Path)
		return nil
	})
	if err != nil || !slices.Equal(got, changed) {
		t.Fatalf("found %q, %v; want %q", got, err, changed)
	}
	if old.contents != reads || next.contents != reads {
		t.Errorf("the content of %d and %d files was read, want %d", old.contents, next.contents, reads)
	}
}

func TestDiffReadsOnlyChangedFiles(t *testing.T) {
	const files = 2500
	old, next, changed := tenChanges(t, files)
	checkContentReads(t, old, next, filediff.Options{Text: true}, changed, 10)
	checkContentReads(t, old, next, filediff.Options{AllContent: true}, changed, files)
}

// BenchmarkDiffReadsOnlyChangedFiles makes the same check with 100,000 files. bench/filediff times the whole command.
func BenchmarkDiffReadsOnlyChangedFiles(b *testing.B) {
	old, next, changed := tenChanges(b, 100_000)
	for b.Loop() {
		checkContentReads(b, old, next, filediff.Options{Text: true}, changed, 10)
	}
	b.ReportMetric(float64(old.contents+next.contents), "files-read")
}

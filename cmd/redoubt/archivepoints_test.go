package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
)

func TestVerifyAcceptsAnIntactCopy(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, dirs := &cobra.Command{}, []string{t.TempDir(), t.TempDir()}
	c.SetContext(t.Context())
	var copies []recovery.Point
	for _, dir := range dirs {
		check(os.CopyFS(dir, os.DirFS("../../internal/archive/testdata/released")))
		id, err := readKey(c, dir+"/recovery-key.txt")
		check(err)
		bucket, err := archive.Connect(archive.Config{URL: dir})
		check(err)
		points, err := recovery.List(t.Context(), bucket, id, "")
		check(err)
		copies = append(copies, points[0])
	}
	packs, err := filepath.Glob(dirs[0] + "/*/packs")
	check(errors.Join(err, os.RemoveAll(packs[0])))
	b := &bucketCommand{app: &app{out: io.Discard, err: io.Discard}}
	check(b.verify(c, copies, nil))
	copies[0].Until = copies[0].Until.Add(time.Hour)
	if err := b.verify(c, copies, nil); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("a copy that expires earlier hides the damage: %v", err)
	}
}

func TestRestoreOfASuspectPointNeedsAt(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	check(os.CopyFS(dir, os.DirFS("../../internal/archive/testdata/released")))
	id, err := readKey(&cobra.Command{}, dir+"/recovery-key.txt")
	check(err)
	bucket, err := archive.Connect(archive.Config{URL: dir})
	check(err)
	defer bucket.Close()
	_, err = bucket.Prepare(t.Context())
	check(err)
	points, err := recovery.List(t.Context(), bucket, id, "")
	check(err)
	group := points[0].Group
	check(points[0].Archive.UpdateMarks(t.Context(), group, func(p *archive.Point) { p.Suspect = true }))
	restore := func(more ...string) error {
		c := archiveRestoreCommand(&app{out: io.Discard, err: io.Discard})
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		c.SetArgs(append([]string{string(group), "--to", t.TempDir(), "--bucket", dir, "--key", dir + "/recovery-key.txt", "--hash", "none"}, more...))
		return c.ExecuteContext(t.Context())
	}
	if err := restore(); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("without --at: %v", err)
	}
	check(restore("--at", "latest"))
}

package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// Mounting needs root. So the demo copies a file system from its disk over NBD, runs debugfs on the
// copy, and writes back what has changed.

const sampleFS = 4 << 20

// files holds the contents of files by their paths.
type files map[string][]byte

func (f files) writeTo(dir string) error {
	for name, content := range f {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, content, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// e2fsprogs runs one of that package's programs in dir.
func e2fsprogs(ctx context.Context, dir, input, program string, args ...string) error {
	cmd := site.Command(ctx, program, args...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}

// format creates a group's image with its sample files.
func (g *Guided) format(ctx context.Context, name string) error {
	tree, image := filepath.Join(g.Dir, name+".files"), g.image(name)
	if _, err := os.Lstat(image); err == nil {
		return errors.New(image + " already exists; use a new directory")
	}
	return errors.Join(sampleFiles(name).writeTo(tree),
		os.WriteFile(image, nil, 0o600), os.Truncate(image, showcaseFS+showcaseBlocks*showcaseBlock),
		e2fsprogs(ctx, g.Dir, "", "mke2fs", "-q", "-F", "-t", "ext4", "-b", "4096", "-N", "512", "-O", "^has_journal", "-d", tree, image, fmt.Sprint(sampleFS/4096)))
}

// status returns what a daemon knows of a group.
func (g *Guided) status(ctx context.Context, n *site.Node, name string) (*adminv1.Group, error) {
	of := site.Site{Options: site.Options{Group: name}}
	_, st, err := of.Status(ctx, n)
	return st, err
}

// production connects to a group's disk, at the site that serves it now.
func (g *Guided) production(ctx context.Context, name string) (*oracle.Client, error) {
	st, err := g.status(ctx, g.Targets[0], name)
	if err != nil {
		return nil, err
	}
	writer, failedOver := strings.CutPrefix(st.Writer, "target/")
	if !failedOver {
		return g.dial(ctx, name)
	}
	node, err := g.Node(writer)
	if err != nil {
		return nil, err
	}
	if st, err = g.status(ctx, node, name); err != nil {
		return nil, err
	}
	if len(st.Disks) == 0 {
		return nil, fmt.Errorf("%s does not serve the disk yet", writer)
	}
	return oracle.Dial(ctx, st.Disks[0].Socket, st.Disks[0].Export)
}

// withCopy calls f with a temporary directory, in which the file "fs" is a copy of a group's file
// system. If f changes the copy, withCopy writes the change to the disk.
func (g *Guided) withCopy(ctx context.Context, name string, f func(dir string) error) error {
	disk, err := g.production(ctx, name)
	if err != nil {
		return err
	}
	defer func() { _ = disk.Close() }()
	dir, err := os.MkdirTemp(g.Dir, "copy")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	before, image := make([]byte, sampleFS), filepath.Join(dir, "fs")
	if _, err := disk.ReadAt(before, 0); err != nil {
		return err
	}
	if err := os.WriteFile(image, before, 0o600); err != nil {
		return err
	}
	if err := f(dir); err != nil {
		return err
	}
	after, err := os.ReadFile(image)
	if err != nil || bytes.Equal(before, after) {
		return err
	}
	// The file system has no journal. A small change stays atomic because it is a single write.
	end := sampleFS
	for bytes.Equal(before[end-showcaseBlock:end], after[end-showcaseBlock:end]) {
		end -= showcaseBlock
	}
	return errors.Join(disk.Write(after[:end], 0, false), disk.Flush())
}

// dump returns the files in a top-level directory of the copy in dir.
func dump(ctx context.Context, dir, directory string) (files, error) {
	out, err := os.MkdirTemp(dir, "dump")
	if err != nil {
		return nil, err
	}
	if err := e2fsprogs(ctx, out, "", "debugfs", "-R", "rdump "+path.Join("/", directory)+" .", "../fs"); err != nil {
		return nil, err
	}
	found := files{}
	entries, err := os.ReadDir(filepath.Join(out, directory))
	for i := 0; i < len(entries) && err == nil; i++ {
		if name := path.Join(directory, entries[i].Name()); !entries[i].IsDir() {
			found[name], err = os.ReadFile(filepath.Join(out, name))
		}
	}
	return found, err
}

// readFiles returns the files in a top-level directory of a group's disk.
func (g *Guided) readFiles(ctx context.Context, name, directory string) (found files, err error) {
	err = g.withCopy(ctx, name, func(dir string) error {
		found, err = dump(ctx, dir, directory)
		return err
	})
	return found, err
}

// writeFiles replaces files in one top-level directory of a group's disk. A nil content deletes the file.
func (g *Guided) writeFiles(ctx context.Context, name string, changes files) error {
	paths := slices.Sorted(maps.Keys(changes))
	script := "cd " + path.Dir(paths[0]) + "\n"
	for _, p := range paths {
		script += "rm " + path.Base(p) + "\n"
		if changes[p] != nil {
			script += "write " + p + " " + path.Base(p) + "\n"
		}
	}
	return g.withCopy(ctx, name, func(dir string) error {
		if err := errors.Join(changes.writeTo(dir), e2fsprogs(ctx, dir, script, "debugfs", "-w", "-f", "-", "fs")); err != nil {
			return err
		}
		written, err := dump(ctx, dir, path.Dir(paths[0])) // debugfs exits with 0 even if a command fails.
		for _, p := range paths {
			if err == nil && !bytes.Equal(written[p], changes[p]) {
				return fmt.Errorf("debugfs did not change %s", p)
			}
		}
		return err
	})
}

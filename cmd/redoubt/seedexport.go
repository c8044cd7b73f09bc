package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vfs"
)

func seedExportCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "export GROUP FILE", Short: "write a group's disks as a seed, also while they are in use", Args: args("GROUP", "FILE"),
		Long: `The file is compressed, has no holes of the disks, and is not encrypted. It is
FILE.partial until it is complete. Asked of the source.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error { return a.exportSeed(c.Context(), args[0], args[1]) }),
	}
}

func (a *app) exportSeed(ctx context.Context, group, path string) error {
	if _, err := os.Lstat(path); err == nil {
		return &redoubt.Error{Op: "export seed to", Object: path, Err: redoubt.ErrExists, Hint: "name a new file"}
	}
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	f, err := os.OpenFile(path+".partial", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return &redoubt.Error{Op: "export seed to", Object: path + ".partial", Err: redoubt.ErrExists, Hint: "remove it, unless another export is writing it"}
	} else if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	in, out := io.Pipe()
	defer in.Close()
	go func() { out.CloseWithError(c.ReadSeed(ctx, group, a.timeout, io.MultiWriter(f, out))) }()
	_, w := a.waitFor(ctx, "the seed of "+group, group)
	r, err := a.verifySeed(ctx, in)
	w.end()
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := cmp.Or(os.Rename(f.Name(), path), vfs.OS.SyncDir(filepath.Dir(path))); err != nil {
		return err
	}
	return a.showSeed(r)
}

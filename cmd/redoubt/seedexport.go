package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func seedExportCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "export GROUP FILE", Short: "write a group's disks to a seed file, even while they are in use", Args: args("GROUP", "FILE"),
		Long: `Run it on the host. The file is compressed, omits the disks' holes, and is encrypted so that only
the secondary site can read it. It appears only when it is complete.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error { return a.exportSeed(c.Context(), args[0], args[1]) }),
	}
}

func (a *app) exportSeed(ctx context.Context, group, path string) error {
	f, err := vfs.CreateOutput(path, 0o600, false)
	if err != nil {
		return &redoubt.Error{Op: "export seed to", Object: path, Err: err, Hint: "choose a new file name in a directory that you can write to"}
	}
	defer f.Close()
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	in, out := io.Pipe()
	defer in.Close()
	go func() { out.CloseWithError(c.ReadSeed(ctx, group, a.timeout, io.MultiWriter(f, out))) }()
	_, w := a.waitFor(ctx, "the seed of "+group, group)
	r, err := a.verifySeed(ctx, in)
	w.end()
	if err != nil {
		return err
	}
	if err := f.Commit(); err != nil {
		return err
	}
	if !r.Encrypted {
		a.warn([]string{"the seed is not encrypted, because the secondary site has no keys or runs an older version; to encrypt it, upgrade all nodes, run redoubt key init if the site has no recovery key, and export it again"})
	}
	return a.showSeed(r)
}

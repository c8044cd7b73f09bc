package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/imagefile"
)

func filesCommand(a *app) *cobra.Command {
	var at, to string
	var force bool
	ls := &cobra.Command{
		Use: "ls GROUP [PATH]", Short: "list a directory in a recovery point, or its volumes if PATH is omitted", Args: args("GROUP", "[PATH]"),
		Example: "  redoubt files ls shop\n  redoubt files ls shop /system:1/etc --at bookmark:before-upgrade",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.listFiles(c.Context(), &adminv1.ListFilesRequest{Group: args[0], Point: at, Path: []byte(optional(args, 1))})
		}),
	}
	get := &cobra.Command{
		Use: "get GROUP PATH", Short: "copy a file from a recovery point to a local file with mode 0600", Args: args("GROUP", "PATH"),
		Example: "  redoubt files get shop /data/orders.db --at 2026-03-01T12:00:00Z",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.getFile(c.Context(), &adminv1.ReadFileRequest{Group: args[0], Point: at, Path: []byte(args[1])}, cmp.Or(to, path.Base(args[1])), force)
		}),
	}
	get.Flags().StringVar(&to, "to", "", "local file to write (default: the same name in the current directory)")
	get.Flags().BoolVar(&force, "force", false, "replace the local file if it exists")
	c := parent("files", "list and restore single files from a recovery point without mounting it", ls, get)
	c.Long = `PATH starts with a volume: a disk, as in /data/orders.db, or a GPT or MBR partition, as in /system:1/etc/fstab.
ext2, ext3 and ext4 are supported; for other file systems, LVM or encryption, mount a test failover.
Symbolic links are not followed. These commands ask a secondary node and require the operator role.`
	atFlag(c.PersistentFlags(), &at)
	return c
}

func (a *app) listFiles(ctx context.Context, r *adminv1.ListFilesRequest) error {
	var all []*adminv1.FileEntry
	for {
		page, err := ask(ctx, a, (*admin.Client).ListFiles, r)
		if err != nil {
			return err
		}
		if all = append(all, page.Entries...); !page.Truncated {
			page.Entries = all
			a.noteNoLeader(page.NoLeader)
			return a.show(page, func(w io.Writer) { printFiles(w, page) })
		}
		r.Point, r.After = page.Point, all[len(all)-1].Name
	}
}

func printFiles(w io.Writer, r *adminv1.ListFilesResponse) {
	fields(w, "point", join(r.Point, stamp(r.Time)))
	t := newTable(w, "KIND", "MODE", "SIZE", "MODIFIED", "NAME")
	for _, e := range r.Entries {
		name, mode := fileName(e.Name), ""
		if len(e.Target) > 0 {
			name += " -> " + fileName(e.Target)
		}
		if e.Problem != "" {
			name += fmt.Sprintf(" (%s)", e.Problem)
		}
		if e.Modified != nil {
			mode = fs.FileMode(e.Mode).String()[1:]
		}
		t.row(cmp.Or(e.Format, e.Kind), mode, iec(e.Size), stamp(e.Modified), name)
	}
	t.flush()
}

// fileName quotes a name that a terminal would not show as it is.
func fileName(b []byte) string {
	if q := strconv.Quote(string(b)); len(q) != len(b)+2 {
		return q
	}
	return string(b)
}

func (a *app) getFile(ctx context.Context, r *adminv1.ReadFileRequest, to string, force bool) error {
	// The listing brings the warnings of the file system.
	found, err := ask(ctx, a, (*admin.Client).ListFiles, &adminv1.ListFilesRequest{Group: r.Group, Point: r.Point, Path: r.Path})
	if err != nil {
		return err
	}
	a.noteNoLeader(found.NoLeader)
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	image, err := imagefile.Write(to, imagefile.Options{Sparse: true, Replace: force}, func(im *imagefile.File) error {
		ctx, w := a.waitFor(ctx, "the data of "+string(r.Path), r.Group)
		defer w.end()
		r.Point, im.Progress = found.Point, w.reportBytes
		return c.CopyFile(ctx, r, a.timeout, im)
	})
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]any{"file": to, "point": found.Point, "time": stamp(found.Time), "size": image.Header.Size})
	}
	fields(a.out, "file", to, "point", join(found.Point, stamp(found.Time)), "size", iec(image.Header.Size))
	return nil
}

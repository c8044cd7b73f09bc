package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// fileCopy is one run of "files get" or "files restore".
type fileCopy struct {
	*app
	group, path, to              string
	force, recursive, tar, trust bool
	only                         string // see ReadTreeRequest

	client *admin.Client
	found  *adminv1.ListFilesResponse
}

func filesGetCommand(a *app, at *string) *cobra.Command {
	g := &fileCopy{app: a}
	c := &cobra.Command{
		Use: "get GROUP PATH", Short: "copy a file or a directory from a recovery point", Args: args("GROUP", "PATH"),
		Long: `A single file gets mode 0600, unless --recursive is given. A directory is restored with its modes, ACLs, extended
attributes, times, links and holes, and with its owners if you are root.
Existing files are kept, unless --force is given.`,
		Example: "  redoubt files get shop /data/orders.db --at 2026-03-01T12:00:00Z\n  redoubt files get shop /system:2/root/etc --to old-etc\n  redoubt files get shop /data/orders --tar --to orders.tar",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if g.group, g.path = args[0], a.volumePath(c.Context(), args[0], args[1]); g.path == "/" {
				return usage(c, "run redoubt files ls "+g.group+" to list the volumes", "the path must begin with a volume name")
			}
			if toStdout := g.tar && g.to == "-"; toStdout && (a.json || isTerminal(os.Stdout)) {
				return usage(c, "redirect the output, or name a file with --to", "an archive cannot be written to a terminal or with --json")
			}
			return g.run(c.Context(), filePoint(c, *at))
		}),
	}
	f := c.Flags()
	f.StringVar(&g.to, "to", "", "local file or directory to write (default: the same name in the current directory)")
	f.BoolVar(&g.force, "force", false, "replace local files that exist")
	f.BoolVarP(&g.recursive, "recursive", "r", false, "restore owners, modes, times and links (the default for a directory)")
	f.BoolVar(&g.tar, "tar", false, "write a tar archive; with --to -, to standard output")
	f.BoolVar(&g.trust, "trust", false, "also restore devices, setuid and setgid files, and privileged attributes, which can give the guest control of this computer")
	return c
}

// find lists the path, which fixes the point, waits for libguestfs, and shows the warnings of the file system.
func (g *fileCopy) find(ctx context.Context, at string) (err error) {
	g.found, err = g.listPage(ctx, &adminv1.ListFilesRequest{Group: g.group, Point: at, Path: []byte(g.path)})
	g.noteNoLeader(g.found.GetNoLeader())
	return err
}

func (g *fileCopy) run(ctx context.Context, at string) (err error) {
	g.awaitBacklog(ctx, g.group, at)
	if err := g.find(ctx, at); err != nil {
		return err
	}
	if g.client, err = g.dial(); err != nil {
		return err
	}
	defer g.client.Close()
	if g.tar {
		g.to = cmp.Or(g.to, path.Base(g.path)+".tar")
		return g.archive(ctx)
	}
	g.to = cmp.Or(g.to, path.Base(g.path))
	if g.found.Directory || g.recursive {
		x, err := filetree.NewExtractor(g.to, filetree.Options{Replace: g.force, Trust: g.trust})
		if err != nil {
			return err
		}
		return g.extract(ctx, x)
	}
	image, err := imagefile.Write(g.to, imagefile.Options{Sparse: true, Replace: g.force}, func(im *imagefile.File) error {
		ctx, w := g.waitFor(ctx, "the data of "+g.path, g.group)
		defer w.end()
		im.Progress = w.reportBytes
		return g.client.CopyFile(ctx, &adminv1.ReadFileRequest{Group: g.group, Point: g.found.Point, Path: []byte(g.path)}, g.timeout, im)
	})
	if err != nil {
		return err
	}
	return g.print(image.Header.Size, nil)
}

func (g *fileCopy) print(size uint64, counts *filetree.Counts) error {
	if g.json {
		out := map[string]any{"file": g.to, "point": g.found.Point, "time": stamp(g.found.Time), "size": size}
		if counts != nil {
			out["entries"] = counts
		}
		return g.printJSON(out)
	}
	pairs := []string{"file", g.to, "point", join(g.found.Point, stamp(g.found.Time)), "size", iec(size)}
	if counts != nil {
		pairs = append(pairs, "entries", fmt.Sprint(counts.Restored))
	}
	fields(g.out, pairs...)
	return nil
}

// copyTree returns the total size of the files.
func (g *fileCopy) copyTree(ctx context.Context, sink admin.TreeSink) (uint64, error) {
	ctx, w := g.waitFor(ctx, "the files of "+fileName([]byte(g.path)), g.group)
	p := &treeProgress{TreeSink: sink, wait: w}
	err := g.client.CopyTree(ctx, &adminv1.ReadTreeRequest{Group: g.group, Point: g.found.Point, Path: []byte(g.path), Only: []byte(g.only), Extents: g.tar}, g.timeout, p)
	if w.end(); p.oldNode && g.tar {
		g.warn([]string{"only their owners can access the files in the archive, because the node runs an older version, which does not read ACLs"})
	}
	return p.size, err
}

// treeProgress reports what passes through to a sink.
type treeProgress struct {
	admin.TreeSink
	wait                *wait
	entries, size, data uint64
	oldNode             bool
}

func (p *treeProgress) Begin(h *adminv1.TreeHeader) error {
	p.oldNode = !h.HasAttributes
	return p.TreeSink.Begin(h)
}

func (p *treeProgress) Entry(e *adminv1.TreeEntry) error {
	p.entries, p.size = p.entries+1, p.size+e.Size
	p.wait.report("%d entries, %s", p.entries, iec(p.data))
	return p.TreeSink.Entry(e)
}

func (p *treeProgress) Data(off uint64, b []byte) error {
	p.data += uint64(len(b))
	p.wait.report("%d entries, %s", p.entries, iec(p.data))
	return p.TreeSink.Data(off, b)
}

func (g *fileCopy) archive(ctx context.Context) error {
	if g.to == "-" {
		_, err := g.copyTree(ctx, filetree.NewTar(os.Stdout, path.Base(g.path))) // g.out would escape control characters
		return err
	}
	err := vfs.CheckOutput(g.to, g.force)
	var f *vfs.Output
	if err == nil {
		f, err = vfs.CreateOutput(g.to, 0o600, g.force)
	}
	if err != nil {
		return &redoubt.Error{Op: "write archive", Object: g.to, Err: err, Hint: "choose another name with --to, or add --force to replace a regular file"}
	}
	size, err := g.copyTree(ctx, filetree.NewTar(f, path.Base(g.path)))
	if err == nil {
		err = f.Commit()
	}
	if err = cmp.Or(err, f.Close()); err != nil {
		return err
	}
	return g.print(size, nil)
}

func (g *fileCopy) extract(ctx context.Context, x *filetree.Extractor) error {
	size, err := g.copyTree(ctx, x)
	if closeErr := x.Close(); closeErr != nil {
		err = errors.Join(err, closeErr)
	}
	notes := x.Notes()
	if x.Untrusted > 0 && !g.trust {
		notes = append(notes, "to restore devices, setuid files and privileged attributes from a recovery point that you trust, add --trust")
	}
	if x.Unowned > 0 {
		notes = append(notes, fmt.Sprintf("the owners of %d entries could not be set; run the command as root, or write an archive with --tar", x.Unowned))
	}
	g.warn(notes)
	if err := cmp.Or(err, x.Incomplete()); err != nil {
		return err
	}
	return g.print(size, &x.Counts)
}

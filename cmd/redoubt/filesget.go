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
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// fileCopy is one run of "files get", "files cat" or "files restore".
type fileCopy struct {
	*app
	group, path, to              string
	force, recursive, tar, trust bool
	dryRun, delete, allowOpen    bool
	restoring                    bool   // the command is "files restore"
	only                         string // see ReadTreeRequest
	command                      string // as in "redoubt files get"

	host       *filerestore.Host
	client     *admin.Client
	found      *adminv1.ListFilesResponse
	inspector  *filerestore.Inspector
	companions []string // the suffixes of the files that are copied along

	size   uint64
	counts *filetree.Counts // nil unless a tree was extracted
	newer  []string

	previous, previousBookmark string // the recovery point that has the replaced files; empty if there is none
}

func filesGetCommand(a *app, at *string) *cobra.Command {
	g := &fileCopy{app: a}
	c := &cobra.Command{
		Use: "get GROUP PATH", Short: "copy a file or a directory from a recovery point", Args: args("GROUP", "PATH"),
		Long: `A single file gets mode 0600, unless --recursive is given. A directory is restored with its modes, ACLs, extended
attributes, times, links and holes, and with its owners if you are root.
Existing files are kept, unless --force is given. An SQLite database comes with its -wal or -journal file.`,
		Example: "  redoubt files get shop /data/orders.db --at 2026-03-01T12:00:00Z\n  redoubt files get shop /system:2/root/etc --to old-etc\n  redoubt files get shop /data/orders --tar --to orders.tar",
		RunE:    a.runE(func(c *cobra.Command, args []string) error { return g.get(c, args, *at) }),
	}
	f := c.Flags()
	f.StringVar(&g.to, "to", "", "local file or directory to write, or - for standard output (default: the same name in the current directory)")
	f.BoolVar(&g.force, "force", false, "replace local files that exist, and restore the owners and modes of subdirectories")
	g.allowOpenFlag(c)
	f.BoolVarP(&g.recursive, "recursive", "r", false, "restore owners, modes, times and links (the default for a directory)")
	f.BoolVar(&g.tar, "tar", false, "write a tar archive; with --to -, to standard output")
	f.BoolVar(&g.trust, "trust", false, "also restore devices, setuid and setgid files, and privileged attributes, which can give the guest control of this computer")
	return c
}

func (g *fileCopy) allowOpenFlag(c *cobra.Command) {
	c.Flags().BoolVar(&g.allowOpen, "allow-open", false, "with --force, also replace files that a process is using; its later writes to them are lost")
}

func (g *fileCopy) get(c *cobra.Command, args []string, at string) error {
	g.host, _ = g.localHost(c.Context(), args[0]) // the request for the path reports the cause
	g.group, g.path, g.command = args[0], g.host.VolumePath(args[1]), c.CommandPath()
	switch toStdout := g.to == "-"; {
	case g.path == "/":
		return usage(c, "run redoubt files ls "+g.group+" to list the volumes", "the path must begin with a volume name")
	case toStdout && g.tar && (g.json || isTerminal(os.Stdout)):
		return usage(c, "redirect the output, or name a file with --to", "an archive cannot be written to a terminal or with --json")
	case toStdout && g.json:
		return usage(c, "leave out --json", "a file cannot be printed with --json")
	case toStdout && g.recursive && !g.tar:
		return usage(c, "use --tar to print an archive", "--recursive cannot write to standard output")
	}
	return g.run(c.Context(), filePoint(c, at))
}

// find lists the path, which fixes the point, waits for libguestfs, and shows the warnings of the file
// system. typed is the point that the user has chosen, if any.
func (g *fileCopy) find(ctx context.Context, at, typed string) (err error) {
	if g.found, err = g.listPage(ctx, &adminv1.ListFilesRequest{Group: g.group, Point: at, Path: []byte(g.path)}); err != nil {
		return err
	}
	g.noteNoLeader(g.found.GetNoLeader())
	g.inspector = &filerestore.Inspector{Listed: g.found, Source: filerestore.Source{Client: g.client, Group: g.group, Point: g.found.Point, Path: g.path, Host: g.host, Command: g.command, At: typed}}
	ctx, cancel := within(ctx, g.timeout)
	defer cancel()
	g.companions, err = g.inspector.Companions(ctx, g.file().GetSize())
	return err
}

// file returns the entry of the path, or nil if that is not a regular file.
func (g *fileCopy) file() *adminv1.FileEntry { return g.entryOfKind("file") }

func (g *fileCopy) entryOfKind(kind string) *adminv1.FileEntry {
	if g.found.Directory || len(g.found.Entries) != 1 || g.found.Entries[0].Kind != kind {
		return nil
	}
	return g.found.Entries[0]
}

// suffixes returns an empty one for the path itself, and those of its companions.
func (g *fileCopy) suffixes() []string { return append([]string{""}, g.companions...) }

// request returns the request for the path with a suffix.
func (g *fileCopy) request(suffix string) *adminv1.ReadTreeRequest {
	r := &adminv1.ReadTreeRequest{Group: g.group, Point: g.found.Point, Path: []byte(g.nameWith(g.path, suffix)), Extents: g.tar}
	if g.only != "" {
		r.Only = []byte(g.only + suffix)
	}
	return r
}

// nameWith adds a suffix to the name of the tree's top, unless that is a parent of the wanted file.
func (g *fileCopy) nameWith(name, suffix string) string {
	if g.only != "" {
		return name
	}
	return name + suffix
}

func (g *fileCopy) run(ctx context.Context, at string) (err error) {
	g.awaitBacklog(ctx, g.group, at)
	if g.client, err = g.dial(); err != nil {
		return err
	}
	defer g.client.Close()
	if err := g.find(ctx, at, at); err != nil {
		return err
	}
	g.recursive = g.recursive || g.found.Directory
	switch link := g.entryOfKind("link"); {
	case g.tar:
		g.to = cmp.Or(g.to, path.Base(g.path)+".tar")
		return g.stream(ctx, g.archive)
	case link != nil && !g.recursive:
		return &redoubt.Error{Op: "read", Object: g.path, Err: usageError("the path is a symbolic link, which is not followed"), Hint: g.inspector.LinkAdvice(ctx, string(link.Target))}
	case g.to == "-" && g.found.Directory:
		return &redoubt.Error{Op: "print", Object: g.path, Err: usageError("the path is a directory"), Hint: "list it with redoubt files ls, or print an archive with redoubt files get --tar --to -"}
	case g.to == "-":
		g.inspector.InspectFile(g.file())
		return g.stream(ctx, g.cat)
	}
	g.to = cmp.Or(g.to, path.Base(g.path))
	return g.copyToPath(ctx)
}

// stream runs a copy whose output has no room for companions.
func (g *fileCopy) stream(ctx context.Context, write func(context.Context) error) error {
	if err := write(ctx); err != nil {
		return err
	}
	for _, suffix := range g.companions {
		g.warn([]string{fmt.Sprintf("SQLite keeps part of this database in %q, so copy that file too, from recovery point %s", g.path+suffix, g.found.Point)})
	}
	if g.warn(g.inspector.Warnings(ctx)); g.to == "-" {
		return nil
	}
	return g.print()
}

func (g *fileCopy) copyToPath(ctx context.Context) error {
	dir, name, err := filetree.OpenParent(g.to)
	if err != nil {
		return err
	}
	defer dir.Close()
	return g.copyInto(ctx, dir, name, false)
}

// copyInto gives the path a name in dir. It changes nothing unless the plan passes its check.
func (g *fileCopy) copyInto(ctx context.Context, dir *os.File, name string, inPlace bool) error {
	p := &filerestore.Plan{Options: filetree.Options{Replace: g.force, Trust: g.trust, InPlace: inPlace}, Dir: dir, Delete: g.delete, AllowOpen: g.allowOpen}
	if err := g.prepare(ctx, p, name); err != nil || g.dryRun {
		return err
	}
	if err := g.keepLiveFiles(ctx, p); err != nil {
		return err
	}
	for _, suffix := range g.suffixes() {
		var err error
		if g.recursive {
			err = g.extract(ctx, p, g.nameWith(name, suffix), suffix)
		} else {
			err = g.copyFile(ctx, suffix)
		}
		if err != nil {
			g.warn(p.Interrupted())
			if g.previous != "" {
				g.warn([]string{"recovery point " + g.previous + " has the files as they were before this command"})
			}
			return err
		}
		if suffix != "" {
			g.warn([]string{filerestore.CompanionWarning(g.to, suffix)})
		}
	}
	warnings, err := p.Finish(g.to)
	if g.warn(append(g.inspector.Warnings(ctx), warnings...)); err != nil {
		return err
	}
	g.newer = p.Newer()
	return g.print()
}

func (g *fileCopy) copyFile(ctx context.Context, suffix string) error {
	image, err := imagefile.Write(g.to+suffix, imagefile.Options{Sparse: true, Replace: g.force}, func(im *imagefile.File) error {
		ctx, w := g.waitFor(ctx, "the data of "+g.path+suffix, g.group)
		defer w.end()
		im.Progress = w.reportBytes
		return g.client.CopyFile(ctx, &adminv1.ReadFileRequest{Group: g.group, Point: g.found.Point, Path: []byte(g.path + suffix)}, g.timeout, im)
	})
	if err == nil {
		g.size += image.Header.Size
		g.inspector.InspectFile(g.file())
	}
	return err
}

func (g *fileCopy) print() error {
	newer := "newer"
	if g.delete {
		newer = "removed"
	}
	if g.json {
		out := map[string]any{"file": g.to, "point": g.found.Point, "time": stamp(g.found.Time), "size": g.size}
		if g.counts != nil {
			out["entries"] = g.counts
		}
		if g.previous != "" {
			out["previous_point"], out["previous_bookmark"] = g.previous, g.previousBookmark
		}
		if len(g.newer) > 0 {
			out[newer] = g.newer
		}
		return g.printJSON(out)
	}
	pairs := []string{"file", g.to, "point", join(g.found.Point, stamp(g.found.Time)), "size", iec(g.size)}
	if g.counts != nil {
		pairs = append(pairs, "entries", fmt.Sprint(g.counts.Restored))
	}
	if g.previous != "" {
		pairs = append(pairs, "previous files", join(g.previous, "bookmark:"+g.previousBookmark))
	}
	fields(g.out, pairs...)
	for _, name := range g.newer {
		if g.delete {
			fmt.Fprintln(verbatim(g.out), "removed", fileName([]byte(name)))
		}
	}
	return nil
}

// copyTree sends the path with a suffix to a sink.
func (g *fileCopy) copyTree(ctx context.Context, suffix string, sink admin.TreeSink) error {
	if suffix == "" {
		g.inspector.TreeSink, sink = sink, g.inspector
	}
	ctx, w := g.waitFor(ctx, "the files of "+fileName([]byte(g.path)), g.group)
	p := &treeProgress{TreeSink: sink, wait: w}
	err := g.client.CopyTree(ctx, g.request(suffix), g.timeout, p)
	w.end()
	g.size += p.size
	return err
}

// treeProgress reports what passes through to a sink.
type treeProgress struct {
	admin.TreeSink
	wait                *wait
	entries, size, data uint64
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
		return g.copyTree(ctx, "", filetree.NewTar(os.Stdout, path.Base(g.path))) // g.out would escape control characters
	}
	err := vfs.CheckOutput(g.to, g.force)
	var f *vfs.Output
	if err == nil {
		f, err = vfs.CreateOutput(g.to, 0o600, g.force)
	}
	if err != nil {
		return &redoubt.Error{Op: "write archive", Object: g.to, Err: err, Hint: "choose another name with --to, or add --force to replace a regular file"}
	}
	if err = g.copyTree(ctx, "", filetree.NewTar(f, path.Base(g.path))); err == nil {
		err = f.Commit()
	}
	return cmp.Or(err, f.Close())
}

func (g *fileCopy) extract(ctx context.Context, p *filerestore.Plan, name, suffix string) error {
	x, err := filetree.NewExtractorIn(p.Dir, name, p.Options)
	if err != nil {
		return err
	}
	err = g.copyTree(ctx, suffix, x)
	if closeErr := x.Close(); closeErr != nil {
		err = errors.Join(err, closeErr)
	}
	notes := x.Notes()
	if x.Untrusted > 0 && !g.trust {
		notes = append(notes, "to restore devices, setuid files and privileged attributes from a recovery point that you trust, repeat the command with --trust --force --at "+g.found.Point)
	}
	if x.Unowned > 0 {
		notes = append(notes, fmt.Sprintf("the owners of %d entries could not be set; run the command as root, or write an archive with --tar", x.Unowned))
	}
	if g.warn(notes); g.counts == nil {
		g.counts = &x.Counts
	} else {
		g.counts.Restored += x.Restored
	}
	return cmp.Or(err, x.Incomplete())
}

package main

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
)

func filesRestoreCommand(a *app) *cobra.Command {
	g := &fileCopy{app: a, recursive: true, restoring: true, command: "redoubt files restore"}
	var at string
	c := &cobra.Command{
		Use: "restore GROUP PATH", Short: "put a file or a directory back onto the protected host", Args: args("GROUP", "PATH"),
		Long: `On the protected host, the copy gets the original's name, or NAME.restored-TIME if that is taken. Owners, modes,
ACLs and extended attributes are kept. If you run the command elsewhere, the host puts the copy into a new
directory on the same volume, which only root can enter.

It first waits up to 15 seconds for the host's latest writes. If the file was overwritten, it names the previous version.
An SQLite database comes with its -wal or -journal file.

--force replaces the files, and restores the owners and modes of directories. It changes nothing if a process is
using one of the files. Files that the recovery point lacks are named, and removed only with --delete. The
present files first become a recovery point, which the output names. If that is impossible, the command asks, or needs --yes.`,
		Example: "  redoubt files restore shop /srv/shop/orders/march.csv\n  redoubt files restore shop /srv/shop/orders --at yesterday --force --delete --dry-run",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			host, err := a.localHost(c.Context(), args[0])
			switch g.group, g.path = args[0], host.VolumePath(args[1]); {
			case err != nil:
				return err
			case g.path == "/":
				return usage(c, "run redoubt files ls "+g.group+" to list the volumes", "the path must name a file, a directory or a volume")
			case g.force && filePoint(c, at) == "":
				return usage(c, "run redoubt files versions to choose a version", "--force needs --at or --branch, because the newest recovery point has the files that it would replace")
			case g.to == "-":
				return usage(c, "use redoubt files cat", "a restore cannot write to standard output")
			case g.delete && (!g.force || g.to != ""):
				return usage(c, "add --dry-run to see what it would remove", "--delete needs --force, and cannot be used with --to")
			case host != nil:
				return g.restoreHere(c.Context(), host, filePoint(c, at))
			case g.to != "" || g.force || g.trust || g.dryRun:
				return usage(c, "to copy files to this computer, use redoubt files get", "--to, --force, --trust and --dry-run work only on the host that protects %s", g.group)
			}
			return g.orderRestore(c.Context(), filePoint(c, at))
		}),
	}
	f := c.Flags()
	timeFlag(f, &at, groupPoint, "at", `recovery point to use, such as -1h, "yesterday 14:00" or bookmark:NAME (default: that of the newest version of PATH)`)
	f.StringVar(&g.to, "to", "", "restore to this path instead, for example if a VM uses the disk")
	f.BoolVar(&g.force, "force", false, "replace files that exist, and restore the owners and modes of directories")
	f.BoolVar(&g.delete, "delete", false, "with --force, remove the files that the recovery point lacks, after all others are restored")
	f.BoolVar(&g.dryRun, "dry-run", false, "only list the changes; the exit code is 4 if the restore would be refused")
	g.allowOpenFlag(c)
	f.BoolVar(&g.trust, "trust", false, "also restore devices, setuid and setgid files, and capabilities")
	return c
}

// localHost returns nil unless the command runs on the host that protects the group.
func (a *app) localHost(ctx context.Context, group string) (*filerestore.Host, error) {
	c, err := a.connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if !strings.HasPrefix(c.Target(), "unix:") {
		return nil, nil
	}
	ctx, cancel := within(ctx, a.timeout)
	defer cancel()
	return filerestore.FindHost(ctx, c, group)
}

// awaitBacklog waits briefly for the host's writes that the point at may need, and warns if they do not arrive.
func (a *app) awaitBacklog(ctx context.Context, group, at string) {
	c, err := a.connect()
	if err != nil {
		return // The command's own request reports this.
	}
	defer c.Close()
	ctx, w := a.waitFor(ctx, "the latest writes of "+group, group)
	warnings := filerestore.AwaitBacklog(ctx, c, group, at)
	w.end()
	a.warn(warnings)
}

// volumePath returns /VOLUME/PATH for a path that may be one on the protected host.
func (a *app) volumePath(ctx context.Context, group, typed string) string {
	host, _ := a.localHost(ctx, group) // the request for the path reports the cause
	return host.VolumePath(typed)
}

func (g *fileCopy) restoreHere(ctx context.Context, host *filerestore.Host, at string) (err error) {
	var place *filerestore.Place
	typed := at
	g.host = host
	if g.to == "" {
		if place, err = host.Locate(g.path); err != nil {
			return err
		}
		defer place.Dir.Close()
	}
	if g.client, err = g.dial(); err != nil {
		return err
	}
	defer g.client.Close()
	g.awaitBacklog(ctx, g.group, at)
	if at == "" {
		var warnings []string
		ctx, w := g.waitFor(ctx, "the newest version of "+fileName([]byte(g.path)), g.group)
		at, warnings, err = filerestore.NewestPoint(ctx, g.client, g.group, g.path, g.timeout, func(text string) { w.report("%s", text) })
		if err == nil {
			warnings = append(warnings, filerestore.OfferPrevious(ctx, g.client, g.group, g.path, place)...)
		}
		if w.end(); err != nil {
			return err
		}
		g.warn(warnings)
	}
	if err := g.find(ctx, at, typed); err != nil {
		return err
	}
	if place == nil {
		return g.copyToPath(ctx)
	}
	g.warn(place.OpenedParents(ctx, g.client, g.group, g.found.Point))
	name, below := place.Name(g.found.Time.AsTime(), g.force)
	g.to, g.path, g.only = path.Join(place.Dir.Name(), name, below), strings.TrimSuffix(g.path, "/"+below), below
	g.inspector.Only = below
	return g.copyInto(ctx, place.Dir, name, true)
}

// orderRestore has no time limit, because the answer comes when all files are copied.
func (g *fileCopy) orderRestore(ctx context.Context, at string) error {
	ctx, w := g.waitFor(ctx, "the host to restore "+fileName([]byte(g.path)), g.group)
	r, err := query(ctx, g.app, 0, (*admin.Client).RestoreFiles, &adminv1.RestoreFilesRequest{Group: g.group, Point: at, Path: []byte(g.path)})
	if w.end(); err != nil {
		return err
	}
	if g.warn(r.Warnings); g.json {
		return g.printJSON(map[string]any{"host": r.Host, "file": string(r.Restored), "point": r.Point, "time": stamp(r.Time), "size": r.Size})
	}
	fields(g.out, "host", oneLine(r.Host), "file", fileName(r.Restored), "point", join(oneLine(r.Point), stamp(r.Time)), "size", iec(r.Size), "entries", fmt.Sprint(r.Entries))
	fmt.Fprintf(g.out, "only root can reach the copy; check it, and move it to %s\n", fileName(r.Original))
	return nil
}

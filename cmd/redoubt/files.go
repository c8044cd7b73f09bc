package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func filesCommand(a *app) *cobra.Command {
	var at string
	ls, get := filesListCommand(a, &at), filesGetCommand(a, &at)
	atFlag(ls.Flags(), &at)
	atFlag(get.Flags(), &at)
	restore, versions := filesRestoreCommand(a), fileVersionsCommand(a)
	for _, c := range []*cobra.Command{restore, ls, get, versions} {
		if c.ValidArgsFunction = a.completeFiles; c != versions {
			branchFlag(c, new(string))
		}
	}
	c := parent("files", "list and restore files and directories from a recovery point without mounting it", restore, ls, get, versions,
		filesFindCommand(a), filesCatCommand(a), filesDiffCommand(a))
	c.Long = `On the protected host, PATH can be the path under the mount point, such as /srv/shop/orders.db.
Otherwise it starts with a volume: a disk, as in /data/orders.db, or a GPT or MBR partition, as in /system:1/etc/fstab.
With LVM, the logical volume follows, as in /system:2/root/etc/fstab.
ext2, ext3 and ext4 are built in. XFS, Btrfs, NTFS, FAT and LVM need libguestfs on the node.
Symbolic links are not followed. A host can read its own groups; elsewhere, you need the operator role.`
	return c
}

// filePoint returns the point of a request for files: the branch, if the command names one, or else at.
func filePoint(c *cobra.Command, at string) string {
	if c.Flags().Changed("branch") {
		return "branch:" + c.Flag("branch").Value.String()
	}
	return at
}

func filesListCommand(a *app, at *string) *cobra.Command {
	return &cobra.Command{
		Use: "ls GROUP [PATH]", Short: "list a directory in a recovery point, or its volumes if PATH is omitted", Args: args("GROUP", "[PATH]"),
		Example: "  redoubt files ls shop\n  redoubt files ls shop /system:1/etc --at bookmark:before-upgrade",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.listFiles(c.Context(), &adminv1.ListFilesRequest{Group: args[0], Point: filePoint(c, *at), Path: []byte(a.volumePath(c.Context(), args[0], optional(args, 1)))})
		}),
	}
}

// listPage calls ListFiles, and shows what the node is waiting for until the listing is ready.
func (a *app) listPage(ctx context.Context, r *adminv1.ListFilesRequest) (*adminv1.ListFilesResponse, error) {
	ctx, w := a.waitFor(ctx, "the files of "+r.Group, r.Group)
	defer w.end()
	for r.WaitSeconds = 1; ; r.WaitSeconds = uint32(max(1, min(10*time.Second, cmp.Or(a.timeout, time.Minute)/2).Seconds())) {
		page, err := ask(ctx, a, (*admin.Client).ListFiles, r)
		if err != nil || page.Waiting == "" {
			return page, err
		}
		r.Point = page.Point
		w.report("%s", page.Waiting)
	}
}

func (a *app) listFiles(ctx context.Context, r *adminv1.ListFilesRequest) error {
	var all []*adminv1.FileEntry
	for {
		page, err := a.listPage(ctx, r)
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

func fileVersionsCommand(a *app) *cobra.Command {
	r := &adminv1.ListFileVersionsRequest{}
	c := &cobra.Command{
		Use: "versions GROUP PATH", Short: "list when a file changed or vanished, and the recovery point of each version", Args: args("GROUP", "PATH"),
		Long: `A version is a state in which the file rested for half a second. Versions differ in content, owner or mode.
A deleted directory is listed with the point from before the deletions began.
The search examines a sample of the recovery points, and narrows down each difference. It can miss a file that was
created and deleted between two samples.`,
		Example: "  redoubt files versions shop /data/orders.db\n  redoubt files versions shop /data/orders.db --since 2026-03-01T00:00:00Z --samples 200",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group, r.Path = args[0], []byte(a.volumePath(c.Context(), args[0], args[1]))
			found, err := a.findVersions(c.Context(), r)
			if err != nil {
				return err
			}
			return a.show(found, func(w io.Writer) { printVersions(w, found) })
		}),
	}
	timeFlag(c.Flags(), &r.Since, firstPoint, "since", "oldest recovery point to examine, written as for --at (default: the oldest)")
	timeFlag(c.Flags(), &r.Until, groupPoint, "until", "newest recovery point to examine (default: the newest)")
	c.Flags().Uint32Var(&r.Samples, "samples", 32, "how many recovery points to examine before narrowing down the changes")
	return c
}

func (a *app) findVersions(ctx context.Context, r *adminv1.ListFileVersionsRequest) (*adminv1.ListFileVersionsResponse, error) {
	a.awaitBacklog(ctx, r.Group, r.Until)
	c, err := a.dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, w := a.waitFor(ctx, "the versions of "+fileName(r.Path), r.Group)
	found, err := c.FileVersions(ctx, r, a.timeout, func(text string) { w.report("%s", text) })
	w.end()
	if err != nil {
		return nil, err
	}
	a.noteNoLeader(found.NoLeader)
	a.warn(found.Warnings)
	return found, nil
}

func printVersions(w io.Writer, r *adminv1.ListFileVersionsResponse) {
	t := newTable(w, "SINCE", "CHANGE", "SIZE", "MODIFIED", "--at")
	var problems []string
	unsettled := false
	for i, v := range r.Versions {
		change := versionChange(r.Versions[:i], v.Entry)
		if v.Unsettled && v.Entry.GetProblem() == "" {
			change, unsettled = change+"*", true
		}
		if v.Entry == nil || v.Entry.Problem != "" {
			t.row(stamp(v.FirstTime), change, "", "", "")
		} else {
			t.row(stamp(v.FirstTime), change, iec(v.Entry.Size), stamp(v.Entry.Modified), v.Point)
		}
		if problem := v.Entry.GetProblem(); problem != "" {
			problems = append(problems, fmt.Sprintf("%s is unreadable: %s", v.Point, oneLine(problem)))
		}
	}
	t.flush()
	for _, p := range problems {
		fmt.Fprintln(w, p)
	}
	if unsettled {
		fmt.Fprintln(w, "* the file was not seen to rest in this state, so it may be half written")
	}
	printCoverage(w, r)
}

// printCoverage says what a search may have missed.
func printCoverage(w io.Writer, r *adminv1.ListFileVersionsResponse) {
	if r.Examined < r.Points {
		fmt.Fprintf(w, "examined %d of %d recovery points; a short-lived file may have been missed\n", r.Examined, r.Points)
	}
	if !r.Exact {
		fmt.Fprintln(w, "there are more changes than these, which are a sample; narrow the search with --since and --until")
	}
}

// versionChange names the difference between a version and those before it.
func versionChange(before []*adminv1.FileVersion, e *adminv1.FileEntry) string {
	var previous *adminv1.FileEntry
	known := len(before) > 0
	if known {
		previous = before[len(before)-1].Entry
		known = previous.GetProblem() == ""
	}
	switch {
	case e.GetProblem() != "":
		return "unreadable"
	case e == nil && known:
		return "deleted"
	case e == nil:
		return "absent"
	case !known:
		return "present"
	case previous == nil:
		return "created"
	}
	return "changed"
}

package main

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func filesFindCommand(a *app) *cobra.Command {
	var at, since string
	var deleted bool
	c := &cobra.Command{
		Use: "find GROUP DIRECTORY [TEXT]", Short: "search a recovery point for files by name, or list the files deleted from a directory", Args: args("GROUP", "DIRECTORY", "[TEXT]"),
		Long: `Lists the files at any depth below DIRECTORY whose names contain TEXT, ignoring case. TEXT is not a pattern.
With --deleted, it lists the files that were deleted from DIRECTORY itself, each with the point from which to restore it.`,
		Example:           "  redoubt files find shop /data march\n  redoubt files find shop /data/orders --deleted",
		ValidArgsFunction: a.completeFiles,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			text := optional(args, 2)
			switch {
			case deleted && c.Flags().Changed("branch"):
				return usage(c, "give --at with the last point of the branch instead", "--deleted cannot be combined with --branch")
			case !deleted && since != "":
				return usage(c, "add --deleted, or choose one recovery point with --at", "--since needs --deleted")
			case !deleted && text == "":
				return usage(c, "give a part of a name, or --deleted", "there is nothing to search for")
			}
			dir := []byte(a.volumePath(c.Context(), args[0], args[1]))
			if deleted {
				found, err := a.findVersions(c.Context(), &adminv1.ListFileVersionsRequest{Group: args[0], Path: dir, Since: since, Until: at, Deleted: true})
				if err != nil {
					return err
				}
				found.Deleted = slices.DeleteFunc(found.Deleted, func(v *adminv1.FileVersion) bool { return !nameContains(v.Entry, text) })
				if len(found.Deleted) == 0 {
					a.warn([]string{"nothing was found; --deleted does not look into subdirectories, so name one, or search them all at an earlier time with TEXT and --at"})
				}
				return a.show(found, func(w io.Writer) { printDeleted(w, found) })
			}
			if strings.Trim(string(dir), "/") == "" {
				return usage(c, "run redoubt files ls "+args[0]+" to see the volumes", "DIRECTORY must be a volume, or a directory in one")
			}
			found, err := a.listPage(c.Context(), &adminv1.ListFilesRequest{Group: args[0], Point: filePoint(c, at), Path: dir, Search: text})
			if err != nil {
				return err
			}
			if !found.Directory {
				return usage(c, "give the directory in which to search", "%s is not a directory", fileName(dir))
			}
			if a.noteNoLeader(found.NoLeader); len(found.Entries) == 0 {
				a.warn([]string{"no name in this recovery point contains the text, which is not a pattern; for a deleted file, add --deleted, or --at with an earlier time"})
			}
			return a.show(found, func(w io.Writer) { printFiles(w, found) })
		}),
	}
	atFlag(c.Flags(), &at)
	branchFlag(c, new(string))
	c.Flags().BoolVar(&deleted, "deleted", false, "list the files that were deleted from DIRECTORY")
	timeFlag(c.Flags(), &since, firstPoint, "since", "with --deleted, the oldest recovery point to examine (default: the oldest)")
	return c
}

func nameContains(e *adminv1.FileEntry, text string) bool {
	return strings.Contains(strings.ToLower(string(e.GetName())), strings.ToLower(text))
}

func printDeleted(w io.Writer, r *adminv1.ListFileVersionsResponse) {
	t := newTable(w, "LAST SEEN", "KIND", "SIZE", "NAME", "--at")
	for _, v := range r.Deleted {
		t.row(stamp(v.Time), v.Entry.GetKind(), iec(v.Entry.GetSize()), fileName(v.Entry.GetName()), v.Point)
	}
	t.flush()
	printCoverage(w, r)
}

package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func bookmarkCommand(a *app) *cobra.Command {
	var app, orCrash bool
	var groups []string
	var hold time.Duration
	c := &cobra.Command{
		Use: "bookmark GROUP NAME", Short: "create a named recovery point at the present moment",
		Args: func(c *cobra.Command, given []string) error {
			if len(groups) > 0 {
				return args("NAME")(c, given)
			}
			return args("GROUP", "NAME")(c, given)
		},
		Long: `Creates a bookmark, a recovery point with a name. Run it on the protected host or on a node.
A group cannot be bookmarked after a failover, or during its first copy or a resynchronisation.

A bookmark is replicated like a write, after the command returns. It is lost if the waiting writes are merged
first: by a journal overflow, by coalescing, or by disk grow with data. Its name then selects the previous bookmark
of that name, if there is one.

With --app, the group's freeze hooks pause file systems and applications while the bookmark is taken, so that
it is application-consistent and --at latest-app finds it. If a hook fails, no bookmark is created unless
--or-crash is given. The thaw always follows. If a step of it fails, the bookmark is kept as crash-consistent,
and the command fails. With --or-crash, it fails only if applications may still be frozen.

With --groups A,B,C, run it on a secondary node and give only NAME. Writes to all these groups, which may be
on different hosts, are paused briefly, so the bookmarks are consistent with each other. Either every group
gets the bookmark or none does.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			kind := adminv1.BookmarkKind_BOOKMARK_KIND_CRASH
			switch {
			case app && orCrash:
				kind = adminv1.BookmarkKind_BOOKMARK_KIND_APP_OR_CRASH
			case app:
				kind = adminv1.BookmarkKind_BOOKMARK_KIND_APP
			case orCrash:
				return usage(c, "add --app; --or-crash is the fallback for when a freeze hook fails", "--or-crash requires --app")
			}
			if len(groups) > 0 {
				if orCrash {
					return usage(c, "omit --or-crash; the bookmarks of several groups must all have the same consistency", "--or-crash cannot be used with --groups")
				}
				return a.bookmarkSet(c.Context(), groups, args[0], app, hold)
			}
			return a.bookmark(c.Context(), args[0], args[1], kind)
		}),
	}
	c.Flags().BoolVar(&app, "app", false, "run the group's freeze hooks to make the bookmark application-consistent")
	c.Flags().StringSliceVar(&groups, "groups", nil, "bookmark these comma-separated groups at the same instant, instead of GROUP")
	c.Flags().DurationVar(&hold, "hold", 2*time.Second, "with --groups, fail if writes would be paused for longer than this (at most 10s)")
	c.Flags().BoolVar(&orCrash, "or-crash", false, "with --app, create a crash-consistent bookmark if a freeze hook fails")
	return c
}

func (a *app) bookmark(ctx context.Context, group, name string, kind adminv1.BookmarkKind) error {
	if err := redoubt.ValidName("bookmark", name); err != nil {
		return err
	}
	r, err := ask(ctx, a, (*admin.Client).AddBookmark, &adminv1.AddBookmarkRequest{Group: group, Name: name, Kind: kind})
	if err != nil {
		return err
	}
	err = a.show(r, func(w io.Writer) { printBookmark(w, name, r) })
	if err == nil && r.NotThawed != "" {
		return &redoubt.Error{Op: "add bookmark", Object: name, Err: fmt.Errorf("the bookmark was created, but applications may still be frozen: %w", redoubt.ErrScript),
			Hint: "thaw them by hand, and then repair the step that failed"}
	}
	if err == nil && kind == adminv1.BookmarkKind_BOOKMARK_KIND_APP && r.WhyNot != "" {
		return &redoubt.Error{Op: "add bookmark", Object: name, Err: fmt.Errorf("the bookmark was created, but is only crash-consistent: %w", redoubt.ErrScript),
			Hint: "repeat the command, or add --or-crash to accept such a bookmark"}
	}
	return err
}

func printBookmark(w io.Writer, name string, r *adminv1.AddBookmarkResponse) {
	fmt.Fprintf(w, "bookmark %s is at position %s, %s, %s-consistent\n", name, position(r.Position), stamp(r.Time), consistency(r.AppConsistent))
	if r.WhyNot != "" {
		fmt.Fprintf(w, "not application-consistent: %s\n", r.WhyNot)
	}
	if r.Frozen != nil {
		fmt.Fprintf(w, "applications were frozen for %s\n\n", millis(uint64(r.Frozen.AsDuration().Milliseconds())))
		printSteps(w, r.Steps)
	}
	if r.NotThawed != "" {
		fmt.Fprintf(w, "applications were NOT THAWED: %s\n", r.NotThawed)
	}
}

func printSteps(w io.Writer, steps []*adminv1.HookStep) {
	t := newTable(w, "STEP", "TOOK", "ERROR")
	for _, s := range steps {
		t.row(s.What, millis(uint64(s.Took.AsDuration().Milliseconds())), s.Error)
	}
	t.flush()
}

func consistency(app bool) string {
	if app {
		return "application"
	}
	return "crash"
}

func (a *app) listBookmarks(ctx context.Context, group string, limit uint32) error {
	r, err := ask(ctx, a, (*admin.Client).ListBookmarks, &adminv1.ListBookmarksRequest{Group: group, Limit: limit})
	if err != nil {
		return err
	}
	a.noteNoLeader(r.NoLeader)
	return a.show(r, func(w io.Writer) { printBookmarks(w, r) })
}

func printBookmarks(w io.Writer, r *adminv1.ListBookmarksResponse) {
	if len(r.Bookmarks) == 0 {
		fmt.Fprintln(w, "the group has no bookmarks")
		return
	}
	t := newTable(w, "BOOKMARK", "POINT", "TIME", "CONSISTENCY", "SET")
	for _, b := range r.Bookmarks {
		t.row(b.Name, position(&adminv1.Position{Epoch: b.Epoch, Lsn: b.Lsn}), stamp(b.Time), consistency(b.AppConsistent), b.Set)
	}
	t.flush()
	names := namesakes(r.Bookmarks)
	for _, b := range r.Bookmarks {
		if n := names[b.Name]; n > 1 {
			fmt.Fprintf(w, "bookmark:%s selects the newest of %d bookmarks with this name\n", b.Name, n)
		}
		delete(names, b.Name)
	}
	if r.Truncated {
		fmt.Fprintln(w, "there are more bookmarks; raise --limit to list them")
	}
}

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
)

// queryEngines are the flags that take a query.
var queryEngines = []string{"postgres", "mariadb", "sqlite"}

func checkBisectCommand(a *app) *cobra.Command {
	r := &adminv1.BisectRequest{Bad: "latest"}
	var file, contains, lacks, database string
	c := &cobra.Command{
		Use: "bisect GROUP", Short: "find the last recovery point that passes a check, such as the one before a mistake", Args: args("GROUP"),
		Long: `Tests recovery points, and halves the range until it has found the last good one. Without --good, it first searches
backwards for one. Say what was true before the mistake: a file existed, it contained or lacked a text, a query
returned a row, a script passed, or the VM booted. Paths are written as for "redoubt files".

A search by a file also works on the protected host. The others must run on a node, which pins the result for a week.
A query runs on a temporary copy of the database, without a network. The node needs the database's programs.
If a script exits with 75 or times out, the point is skipped. Ctrl-C ends the search, and leaves nothing open.

The exit code is 3 if no point is good, and 4 if the newest point is good.`,
		Example: `  redoubt check bisect shop --file /srv/shop/app.conf --contains "port = 5432"
  redoubt check bisect shop --mariadb "SELECT * FROM shop.orders WHERE id = 4711"
  redoubt check bisect shop --sqlite "SELECT 1 FROM orders" --file /data/orders.db
  redoubt check bisect shop --script orders --good yesterday
  redoubt check bisect vm1 --boot`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group = args[0]
			ctx := c.Context()
			var path []byte
			if file != "" {
				path = []byte(a.volumePath(ctx, r.Group, file))
			}
			for _, engine := range queryEngines {
				if f := c.Flag(engine); f.Changed {
					r.Query = &adminv1.QueryCondition{Engine: engine, Sql: f.Value.String(), Database: database, Path: path}
				}
			}
			switch {
			case database != "" && r.Query == nil:
				return usage(c, "add a query, or omit --database", "--database needs --postgres or --mariadb")
			case r.Query.GetEngine() == "sqlite" && file == "":
				return usage(c, "add --file with the path of the database", "--sqlite needs --file")
			case r.Query == nil && file != "":
				r.File = &adminv1.FileCondition{Path: path, Contains: []byte(contains), Lacks: []byte(lacks)}
			}
			if c.Flags().Changed("timeout") {
				var cancel context.CancelFunc
				ctx, cancel = within(ctx, a.timeout)
				defer cancel()
			}
			found, err := a.bisect(ctx, r)
			if ctx.Err() != nil {
				return &redoubt.Error{Op: "finish the search in", Object: r.Group, Err: ctx.Err(), Hint: "the search has ended, and the node closes its copy of the disks; to resume it, give the last results as --good and --bad"}
			} else if err != nil {
				return err
			}
			a.warn(found.Warnings)
			return a.show(found, func(w io.Writer) { printBisect(w, r, cmp.Or(file, string(found.Path)), found) })
		}),
	}
	f := c.Flags()
	f.StringVar(&file, "file", "", "path that must exist; with a query, SQLite's file or the server's data directory (default: search for it)")
	f.StringVar(&contains, "contains", "", "text that the file must contain")
	f.StringVar(&lacks, "lacks", "", "text that the file must not contain")
	f.String("postgres", "", "SELECT statement that must return a row in PostgreSQL")
	f.String("mariadb", "", "SELECT statement that must return a row in MariaDB")
	f.String("sqlite", "", "SELECT statement that must return a row in the SQLite database at --file")
	f.StringVar(&database, "database", "", "database in which PostgreSQL or MariaDB runs the query")
	f.StringVar(&r.Script, "script", "", "name of the script to run, from the node's directory of check scripts")
	f.BoolVar(&r.Boot, "boot", false, "find the last point at which the group's VM boots, instead of running a script")
	timeFlag(f, &r.Good, firstPoint, "good", "a recovery point from before the mistake, written as for --at (default: search for one)")
	timeFlag(f, &r.Bad, groupPoint, "bad", "a recovery point from after the mistake")
	f.StringVar(&r.Node, "node", "", "node that runs the checks (default: the node that receives the command)")
	c.MarkFlagsOneRequired(append([]string{"file", "script", "boot"}, queryEngines...)...)
	c.MarkFlagsMutuallyExclusive("script", "boot", "file")
	for _, text := range []string{"contains", "lacks"} {
		c.MarkFlagsMutuallyExclusive(append([]string{text, "script", "boot"}, queryEngines...)...)
	}
	return c
}

// bisect runs a search, and prints a line for each point that it has tested.
func (a *app) bisect(ctx context.Context, r *adminv1.BisectRequest) (*adminv1.BisectResponse, error) {
	a.awaitBacklog(ctx, r.Group, r.Bad)
	c, err := a.dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, w := a.waitFor(ctx, "the search in "+r.Group, r.Group)
	defer w.end()
	var runs, left uint32
	return c.FindLastGood(ctx, r, func(m *adminv1.BisectResponse) {
		if m.Step == nil {
			left = cmp.Or(m.RunsLeft, left)
			w.report("%s", oneLine(m.Progress))
			return
		}
		runs++
		line := fmt.Sprintf("run %d: %s is %s", runs, join(m.Step.Point, stamp(m.Step.Time)), m.Step.Verdict)
		if left > 1 {
			line += fmt.Sprintf(" (about %d more)", left-1)
		}
		if m.Step.Verdict != string(bisect.Good) {
			line += ": " + admin.StepReason(m.Step)
		}
		if a.showsWaits() {
			w.print(oneLine(line))
		}
	})
}

// printBisect prints the result of a search, and the commands that undo the mistake in the given path.
func printBisect(w io.Writer, request *adminv1.BisectRequest, path string, r *adminv1.BisectResponse) {
	group := request.Group
	bad, unjudged, pin := "none; the newest points could not be judged", "", ""
	if r.FirstBad != nil {
		bad = join(r.FirstBad.Point, stamp(r.FirstBad.Time))
	}
	if r.UnjudgedPoints > 0 {
		unjudged = fmt.Sprintf("%d points after the last good one, so the mistake is somewhere in this range", r.UnjudgedPoints)
	}
	if r.Pin != "" {
		pin = join(r.Pin, "until "+stamp(r.PinnedUntil))
		if r.PinnedUntil == nil {
			pin = r.Pin
		}
	}
	fields(w, "last good point", join(r.Point, stamp(r.Time)), "first bad point", bad, "not judged", unjudged, "runs", fmt.Sprint(r.Runs), "pinned as", pin, "row", oneLine(r.Row))
	restore := fmt.Sprintf("redoubt files restore %s %s --at %s --force", group, shell.Word(path), r.Point)
	switch {
	case request.File != nil:
		if r.FirstBad != nil {
			fmt.Fprintf(w, "\nto see the mistake:\n  redoubt files diff %s %s --since %s --until %s\n", group, shell.Word(path), r.Point, r.FirstBad.Point)
		}
		fmt.Fprintf(w, "\nto undo the mistake and all later changes to that path, run on the protected host:\n  %s\n", restore)
		return
	case request.Query != nil:
		fmt.Fprintf(w, "\nto undo the mistake and all later changes to the database, stop it and run on the protected host:\n  %s --delete\n", restore)
	}
	fmt.Fprintf(w, "\nto open a copy of it:   redoubt failover test %s --at %s\n", group, r.Point)
	fmt.Fprintf(w, "to roll the host back:  redoubt rollback %s --at %s\n", group, r.Point)
}

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

func eventsExportCommand(a *app) *cobra.Command {
	var format string
	var force bool
	c := &cobra.Command{
		Use: "export [FILE]", Short: "write the event log as JSON or CSV, to a file or to standard output", Args: args("[FILE]"),
		Long: `"redoubt events verify FILE" can check a JSON export that was made without filters.`,
	}
	filters := eventFilters(c)
	c.Flags().StringVar(&format, "format", "", "json or csv (default: csv if FILE ends in .csv, otherwise json)")
	c.Flags().BoolVar(&force, "force", false, "replace FILE if it exists")
	c.RunE = a.runE(func(c *cobra.Command, args []string) error {
		file, write := optional(args, 0), events.WriteJSON
		switch {
		case format == "csv", format == "" && strings.EqualFold(filepath.Ext(file), ".csv"):
			write = events.WriteCSV
		case format != "" && format != "json":
			return usage(c, "use json or csv", "unknown format %q", format)
		}
		r := filters()
		r.OldestFirst, r.Limit = true, events.MaxLimit
		list := func(yield func(*adminv1.Event, error) bool) {
			for page, err := range a.eventPages(c.Context(), r) {
				if err != nil {
					yield(nil, err)
					return
				}
				for _, e := range page.Events {
					if !yield(e, nil) {
						return
					}
				}
			}
		}
		if file == "" || file == "-" {
			_, err := write(a.content(), list)
			return err
		}
		out, err := vfs.CreateOutput(file, 0o600, force)
		if err != nil {
			return &redoubt.Error{Op: "create", Object: file, Err: err, Hint: "choose another name, or use --force to replace a file"}
		}
		anchor, err := write(out, list)
		if err == nil {
			err = out.Commit()
		}
		if err := errors.Join(err, out.Close()); err != nil {
			return err
		}
		return a.show(map[string]string{"file": file, "anchor": anchor}, func(w io.Writer) { fields(w, "file", file, "anchor", anchor) })
	})
	return c
}

func eventsVerifyCommand(a *app) *cobra.Command {
	var anchors []string
	c := &cobra.Command{
		Use: "verify [FILE]", Short: "check that the event log, or a JSON export of it, was not changed", Args: args("[FILE]"),
		Long: `Each node checks its copy against the newest event that it remembers. Keep the printed anchor outside
the site, and pass it later with --anchor: that also detects a log that was rewritten on every node.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			var r *adminv1.VerifyEventsResponse
			hint := `if the cause is known, such as a restored site, run: redoubt events accept "REASON"`
			if len(args) == 0 {
				r, err = ask(c.Context(), a, (*admin.Client).VerifyEvents, &adminv1.VerifyEventsRequest{Anchors: anchors})
			} else {
				r, err = verifyEventFile(args[0], anchors)
				hint = "only an unchanged export that was made without filters can pass"
			}
			if err != nil {
				return err
			}
			if err := a.show(r, func(w io.Writer) { printEventVerdict(w, r) }); err != nil || len(r.Problems) == 0 {
				return err
			}
			return &redoubt.Error{Op: "verify events", Err: fmt.Errorf("events were changed or removed: %w", redoubt.ErrCorrupt), Hint: hint}
		}),
	}
	c.Flags().StringArrayVar(&anchors, "anchor", nil, "`SEQ:HASH` of an event that must be present; repeatable")
	return c
}

func verifyEventFile(path string, texts []string) (*adminv1.VerifyEventsResponse, error) {
	var anchors []events.Anchor
	for _, text := range texts {
		anchor, err := events.ParseAnchor(text)
		if err != nil {
			return nil, err
		}
		anchors = append(anchors, anchor)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // It was only read.
	r, err := events.VerifyExport(f, anchors)
	if err != nil {
		return nil, &redoubt.Error{Op: "verify", Object: path, Err: err, Hint: "create the file with redoubt events export FILE.json"}
	}
	if len(anchors) == 0 {
		r.Notes = append(r.Notes, "without --anchor, a file whose hashes were all computed again would pass too")
	}
	return &adminv1.VerifyEventsResponse{FirstSeq: r.First, LastSeq: r.Last.Seq, Anchor: r.Last.String(), Problems: r.Problems, Notes: r.Notes}, nil
}

func printEventVerdict(w io.Writer, r *adminv1.VerifyEventsResponse) {
	switch {
	case len(r.Problems) > 0:
		printLabelled(w, "problem", r.Problems)
	case r.LastSeq == 0:
		fmt.Fprintln(w, "there are no events")
	default:
		fmt.Fprintf(w, "events %d to %d are intact\n", r.FirstSeq, r.LastSeq)
		fields(w, "checked by", strings.Join(r.Nodes, ", "))
		fmt.Fprintln(w, "anchor:", r.Anchor)
	}
	printLabelled(w, "note", r.Notes)
}

func printLabelled(w io.Writer, label string, lines []string) {
	for _, line := range lines {
		fmt.Fprintf(w, "%s: %s\n", label, oneLine(line))
	}
}

func eventsAcceptCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "accept REASON", Short: "accept the problems that events verify finds, for example after a restore", Args: args("REASON"),
		Long: "The problems, your name and the reason are added to the log, and every later verification shows them as a note.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).AcceptEvents, &adminv1.AcceptEventsRequest{Reason: args[0]}, func(w io.Writer, r *adminv1.AcceptEventsResponse) {
				if len(r.Accepted) == 0 {
					fmt.Fprintln(w, "the log is intact, so there is nothing to accept")
				}
				printLabelled(w, "accepted", r.Accepted)
				printLabelled(w, "note", r.Notes)
			})
		}),
	}
}

func eventsForwardCommand(a *app) *cobra.Command {
	var fromStart bool
	var caFile string
	c := &cobra.Command{
		Use: "forward [DESTINATION]", Short: "send events to syslog, or show where they are sent", Args: args("[DESTINATION]"),
		Long: `DESTINATION is tls://HOST[:PORT], the unencrypted tcp://HOST[:PORT] or udp://HOST[:PORT], local (the syslog of
the current leader) or off. The default port is 6514 with TLS, and otherwise 514.

Changing a destination that works waits for the site's delay.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				q := &adminv1.ForwardEventsRequest{To: args[0], FromStart: fromStart}
				if caFile != "" {
					var err error
					if q.Ca, err = readTextFile(c, caFile); err != nil {
						return &redoubt.Error{Op: "read the CA file", Object: caFile, Err: err}
					}
				}
				return askAndShow(c.Context(), a, (*admin.Client).ForwardEvents, q,
					func(w io.Writer, r *adminv1.ForwardEventsResponse) { fields(w, "forwarding", r.To) })
			}
			if fromStart {
				return usage(c, "usage: "+c.UseLine(), "--from-start needs a DESTINATION")
			}
			if caFile != "" {
				return usage(c, "usage: "+c.UseLine(), "--ca-file needs a DESTINATION")
			}
			effect.Note(c.Context(), false)
			return askAndShow(c.Context(), a, (*admin.Client).GetEventForwarding, &adminv1.GetEventForwardingRequest{}, func(w io.Writer, r *adminv1.GetEventForwardingResponse) {
				fields(w, "forwarding", r.To, "waiting", number(r.Waiting), "error", r.Error)
			})
		}),
	}
	c.Flags().BoolVar(&fromStart, "from-start", false, "also send the events that are already in the log")
	c.Flags().StringVar(&caFile, "ca-file", "", "PEM `FILE` with the private CA that signed the server's certificate")
	return c
}

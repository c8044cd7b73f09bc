package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// eventFilters declares the flags that select events. The result returns them as a request.
func eventFilters(c *cobra.Command) func() *adminv1.ListEventsRequest {
	var since, until string
	r, f := &adminv1.ListEventsRequest{}, c.Flags()
	timeFlag(f, &since, rangeStart, "since", "only events from this `TIME` on, such as -1h or yesterday")
	timeFlag(f, &until, rangeEnd, "until", "only events before this `TIME`")
	f.StringSliceVar(&r.Kinds, "kind", nil, "only events of this `KIND`: "+strings.Join(events.Kinds(), ", ")+"; repeatable")
	f.StringVar(&r.Object, "object", "", "only events about this `OBJECT`, such as shop, group/shop or node/t1")
	f.StringVar(&r.Person, "person", "", "only events caused by this `PERSON`, such as alice or operator/alice")
	f.StringVar(&r.Outcome, "outcome", "", "only events with this `OUTCOME`: started, ok, failed, denied or cancelled")
	return func() *adminv1.ListEventsRequest {
		r.Since, r.Until = timeOf(since), timeOf(until)
		return r
	}
}

func eventsCommand(a *app) *cobra.Command {
	var follow bool
	var limit uint32
	c := &cobra.Command{
		Use: "events", Short: "show the event log: health changes, jobs, checks, and who did what", Args: args(),
		Long:    "Run it on a node. It shows the newest events, the oldest first. With --follow, --json prints one event in each line.",
		Example: "  redoubt events --follow\n  redoubt events --since yesterday --object shop --kind action",
	}
	filters := eventFilters(c)
	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	c.Flags().Uint32VarP(&limit, "limit", "n", 50, "show at most this many of the newest events")
	c.RunE = a.runE(func(c *cobra.Command, _ []string) error {
		if limit == 0 || limit > 100_000 {
			return usage(c, "use redoubt events export for more", "--limit must be between 1 and 100000")
		}
		request := filters()
		newest, err := a.newestEvents(c.Context(), request, int(limit))
		switch {
		case err != nil:
			return err
		case follow:
			return a.followEvents(c.Context(), request, newest)
		}
		return a.show(newest, func(w io.Writer) {
			a.printEventTable(w, newest.Events)
			if newest.More {
				fmt.Fprintln(a.err, "there may be older events; raise --limit to see them")
			}
		})
	})
	c.AddCommand(eventsExportCommand(a), eventsVerifyCommand(a), eventsAcceptCommand(a), eventsForwardCommand(a))
	return c
}

// eventPages yields the pages of a search, and advances the request. Unlike ask, it leaves the
// events exactly as they are, and keeps one connection.
func (a *app) eventPages(ctx context.Context, r *adminv1.ListEventsRequest) iter.Seq2[*adminv1.ListEventsResponse, error] {
	return func(yield func(*adminv1.ListEventsResponse, error) bool) {
		c, err := a.connect()
		if err != nil {
			yield(nil, err)
			return
		}
		defer c.Close()
		for {
			call, cancel := context.WithTimeout(ctx, cmp.Or(a.timeout, 24*time.Hour)+r.GetWait().AsDuration())
			page, err := c.ListEvents(call, r)
			if cancel(); err != nil {
				yield(nil, because(ctx, c, err))
				return
			}
			if a.warn(page.Warnings); r.OldestFirst {
				r.After = page.Cursor
			} else {
				r.Before = page.Cursor
			}
			if !yield(page, nil) || !page.More {
				return
			}
		}
	}
}

// newestEvents returns up to limit events, the oldest first.
func (a *app) newestEvents(ctx context.Context, r *adminv1.ListEventsRequest, limit int) (all *adminv1.ListEventsResponse, _ error) {
	r.Limit = uint32(limit)
	for page, err := range a.eventPages(ctx, r) {
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = page
		} else {
			all.Events, all.More, all.Cursor = append(all.Events, page.Events...), page.More, page.Cursor
		}
		if r.Limit = uint32(limit - len(all.Events)); r.Limit == 0 {
			break
		}
	}
	if all.GetNoLeader() {
		a.warn([]string{"the cluster has no leader, so newer events may be missing"})
	}
	all.Sentences = nil // They cover only the first page, and --json shows the events as they are stored.
	slices.Reverse(all.Events)
	return all, nil
}

// followEvents prints first and then all later events, also across restarts of the daemon.
func (a *app) followEvents(ctx context.Context, r *adminv1.ListEventsRequest, first *adminv1.ListEventsResponse) error {
	r.OldestFirst, r.After, r.Before, r.Limit, r.Wait = true, first.LastSeq, 0, events.MaxLimit, durationpb.New(30*time.Second)
	err := a.printEventLines(first.Events)
	for connected := true; err == nil && ctx.Err() == nil; {
		for page, failure := range a.eventPages(ctx, r) {
			if err = failure; err == nil {
				connected, err = true, a.printEventLines(page.Events)
			}
			if err != nil {
				break
			}
		}
		pause := 50 * time.Millisecond
		if errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrClosed) || errors.Is(err, context.DeadlineExceeded) {
			if connected && ctx.Err() == nil {
				a.warn([]string{"lost contact with redoubtd; trying again"})
			}
			connected, err, pause = false, nil, time.Second
		}
		_ = uptime.Sleep(ctx, pause) // The loop checks ctx.
	}
	if ctx.Err() != nil {
		return nil // Ctrl-C is how following ends.
	}
	return err
}

// showsSentences is false for pipes, whose columns scripts rely on, and for --wide, which shows the stored values.
func (a *app) showsSentences() bool { return screenOf(a.out) != nil && !a.wide }

func (a *app) printEventTable(w io.Writer, list []*adminv1.Event) {
	if a.showsSentences() {
		t := newTable(w, "SEQ", "TIME", "EVENT").optional("SEQ")
		for _, e := range list {
			t.row(number(e.Seq), stamp(e.Time), events.Sentence(e))
		}
		t.flush()
		return
	}
	t := newTable(w, "SEQ", "TIME", "OBJECT", "PERSON", "EVENT")
	for _, e := range list {
		t.row(number(e.Seq), stamp(e.Time), e.Object, e.Person, eventSummary(e))
	}
	t.flush()
}

func (a *app) printEventLines(list []*adminv1.Event) error {
	for _, e := range list {
		line := []byte(oneLine(strings.Join([]string{stamp(e.Time), e.Object, cmp.Or(e.Person, "-"), eventSummary(e)}, "  ")))
		var err error
		if a.json {
			line, err = events.JSONLine(e)
		} else if a.showsSentences() {
			line = []byte(oneLine(stamp(e.Time) + "  " + events.Sentence(e)))
		}
		if err == nil {
			_, err = a.out.Write(append(line, '\n'))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eventSummary describes an event in one line. Long values are cut; --json has them whole.
func eventSummary(e *adminv1.Event) string {
	short := func(s string) string { return redoubt.Clip(strings.Join(strings.Fields(s), " "), 120) }
	what, change := e.Kind+" "+e.Action, short(e.NewValue)
	if e.OldValue != "" {
		change = short(e.OldValue) + " -> " + cmp.Or(change, "(none)")
	}
	switch e.Kind {
	case events.KindHealth:
		what = "health"
	case events.KindAction:
		what = e.Action
	case events.KindJob, events.KindPlan:
		what, change = e.Action+" "+e.Id, e.NewValue
	}
	if !slices.Contains([]string{"", events.OK, events.Started, change}, e.Outcome) {
		what += " " + e.Outcome
	}
	details := slices.DeleteFunc([]string{change, strings.ReplaceAll(e.Text, "\n", "; ")}, func(s string) bool { return s == "" })
	return strings.TrimSuffix(what+": "+strings.Join(details, "; "), ": ")
}

package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
)

func alertCommand(a *app) *cobra.Command {
	return parent("alert", "get notified by e-mail, webhook or script", alertSetupCommand(a), alertTestCommand(a),
		alertListing(a, "list", "list the alert channels", printAlertChannels),
		alertListing(a, "incidents", "list the open incidents", printIncidents),
		alertListing(a, "deliveries", "list the waiting and recent messages", printDeliveries),
		alertRemoveCommand(a))
}

func alertListing(a *app, use, short string, text func(io.Writer, *adminv1.ListAlertsResponse)) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListAlerts, &adminv1.ListAlertsRequest{}, func(w io.Writer, r *adminv1.ListAlertsResponse) {
				if len(r.Channels) == 0 {
					fmt.Fprintln(w, "no alert channels; add one with redoubt alert setup on a node")
					return
				}
				text(w, r)
			})
		}),
	}
}

func printAlertChannels(w io.Writer, r *adminv1.ListAlertsResponse) {
	t := newTable(w, "CHANNEL", "DESTINATION", "LEVEL", "REPORTS", "HOSTS", "WAITING")
	for _, ch := range r.Channels {
		level := ch.Level
		if ch.Kind == "heartbeat" {
			level = "-"
		}
		t.row(ch.Name, ch.Destination, level, yes(ch.Reports), ch.Hosts, number(uint64(ch.Waiting)))
	}
	t.flush()
	fmt.Fprintln(w, describeAlertTiming(r))
	printChannelErrors(w, r.Channels)
}

func printChannelErrors(w io.Writer, channels []*adminv1.AlertChannel) {
	for _, ch := range channels {
		if ch.Error != "" {
			fmt.Fprintf(w, "channel %s fails: %s\n", ch.Name, ch.Error)
		}
	}
}

func printIncidents(w io.Writer, r *adminv1.ListAlertsResponse) {
	if len(r.Incidents) == 0 {
		fmt.Fprintln(w, "no open incidents")
		return
	}
	t := newTable(w, "INCIDENT", "OBJECT", "LEVEL", "STATE", "AGE", "CODES")
	for _, in := range r.Incidents {
		t.row(in.Id, in.Object, in.Level, in.State, age(timestamppb.Now(), in.Since), strings.Join(in.Codes, ","))
	}
	t.flush()
}

func printDeliveries(w io.Writer, r *adminv1.ListAlertsResponse) {
	if len(r.Deliveries) == 0 {
		fmt.Fprintln(w, "no messages yet")
		return
	}
	t := newTable(w, "AGE", "CHANNEL", "STATE", "ATTEMPTS", "SUBJECT")
	for _, d := range r.Deliveries {
		t.row(age(timestamppb.Now(), d.Queued), d.Channel, d.State, number(uint64(d.Attempts)), strings.TrimPrefix(d.Subject, alert.SubjectPrefix))
	}
	t.flush()
	for _, d := range r.Deliveries {
		if d.Finished != nil && d.Error != "" {
			fmt.Fprintf(w, "channel %s gave up on %q: %s\n", d.Channel, strings.TrimPrefix(d.Subject, alert.SubjectPrefix), d.Error)
		}
	}
	printChannelErrors(w, r.Channels)
}

func alertTestCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "test [CHANNEL]", Short: "send a test message to every channel, or to one", Args: args("[CHANNEL]"),
		Long: `The daemon that you ask sends the message. Any node may have to send alerts, so run the test on
each node, and on a protected host. The exit code is 1 if a channel fails.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).TestAlerts, &adminv1.TestAlertsRequest{Name: optional(args, 0)})
			if err != nil {
				return err
			}
			var failed []string
			for _, result := range r.Results {
				if result.Error != "" {
					failed = append(failed, result.Channel)
				}
			}
			if err := a.show(r, func(w io.Writer) { printAlertTests(w, r) }); err != nil || len(failed) == 0 {
				return err
			}
			return &redoubt.Error{Op: "test alerts", Err: errors.New("the test message did not reach " + strings.Join(failed, ", "))}
		}),
	}
}

func printAlertTests(w io.Writer, r *adminv1.TestAlertsResponse) {
	for _, result := range r.Results {
		if result.Error == "" {
			fmt.Fprintf(w, "%s: delivered by %s\n", result.Channel, r.Sender)
			continue
		}
		fmt.Fprintf(w, "%s: failed: %s\n", result.Channel, result.Error)
		if result.Hint != "" {
			fmt.Fprintf(w, "  hint: %s\n", result.Hint)
		}
	}
}

func alertRemoveCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove CHANNEL", Short: "remove an alert channel and its waiting messages", Args: args("CHANNEL"),
		Long: "A channel that has delivered a message is told of its removal, and keeps working during the site's delay.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DeleteAlertChannel, &adminv1.DeleteAlertChannelRequest{Name: args[0]}, func(w io.Writer, r *adminv1.DeleteAlertChannelResponse) {
				if r.Held != nil {
					fmt.Fprintf(w, "channel %s keeps working until request %s has run\n", args[0], r.Held.Id)
					return
				}
				fmt.Fprintf(w, "channel %s is removed\n", args[0])
				if r.Discarded > 0 {
					fmt.Fprintf(w, "undelivered messages discarded: %d\n", r.Discarded)
				}
			})
		}),
	}
}

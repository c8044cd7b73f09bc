package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/timeline"
)

func safeguardsCommand(a *app) *cobra.Command {
	return parent("safeguards", "delay deletions, and require a second person for dangerous commands", safeguardsShow(a), safeguardsSet(a))
}

func safeguardsShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "show the delay of deletions and the approvers", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetSafeguards, &adminv1.GetSafeguardsRequest{}, printSafeguards)
		}),
	}
}

func printSafeguards(w io.Writer, s *adminv1.GetSafeguardsResponse) {
	delay, approvers := "none", "none (no command needs a second person)"
	if d := s.GetDelay().AsDuration(); d > 0 {
		delay = timeline.FormatSpan(d)
	}
	if len(s.GetApprovers()) > 0 {
		approvers = strings.Join(s.Approvers, ", ")
	}
	fmt.Fprintf(w, "delay      %s\napprovers  %s\n", delay, approvers)
}

func safeguardsSet(a *app) *cobra.Command {
	var delay string
	q := &adminv1.SetSafeguardsRequest{}
	c := &cobra.Command{
		Use: "set", Short: "change the delay of deletions or the approvers", Args: args(),
		Long: `A shorter delay takes effect only after the present delay, unless the site has no recovery points.
The first list of approvers takes effect when two of them have agreed to it. From then on, every
change needs the agreement of two approvers. The command prints the settings that are in force now.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if delay != "" {
				d, err := timeline.ParseSpan(delay)
				if err != nil {
					return usage(c, "for example, use --delay 7d, or --delay 0s for none", "--delay must be a number followed by s, m or h, or a whole number of days up to 90d")
				}
				q.Delay = durationpb.New(d)
			}
			q.NoApprovers = q.NoApprovers || q.ApproversLost
			return askAndShow(c.Context(), a, (*admin.Client).SetSafeguards, q, func(w io.Writer, r *adminv1.SetSafeguardsResponse) { printSafeguards(w, r.Safeguards) })
		}),
	}
	f := c.Flags()
	f.StringVar(&delay, "delay", "", "deletions wait for this `DURATION`, at most 90d; 0s turns the delay off")
	f.StringSliceVar(&q.Approvers, "approvers", nil, "the `PEOPLE` of whom two must agree: NAME for an operator, or keeper/NAME")
	f.BoolVar(&q.NoApprovers, "no-approvers", false, "stop requiring a second person")
	f.BoolVar(&q.ApproversLost, "approvers-lost", false, "as root on a node: like --no-approvers, but wait at least seven days instead of for approval")
	c.MarkFlagsOneRequired("delay", "approvers", "no-approvers", "approvers-lost")
	c.MarkFlagsMutuallyExclusive("approvers", "no-approvers", "approvers-lost")
	c.MarkFlagsMutuallyExclusive("delay", "approvers-lost")
	return c
}

package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func hostLabelCommand(a *app) *cobra.Command {
	q := &adminv1.LabelHostRequest{}
	c := &cobra.Command{
		Use: "label HOST [KEY=VALUE | KEY-]...", Short: "show, set or remove a host's labels; policies and bandwidth limits select hosts by label", Args: argsOrMore("HOST"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if err := parseHostLabels(c, args, q); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).LabelHost, q, func(w io.Writer, r *adminv1.LabelHostResponse) {
				fmt.Fprintf(w, "host %s: %s\n", q.Name, labelsOr(r.Labels, "no labels"))
				if len(args) > 1 {
					printPolicyChanges(w, r.Changes, q.DryRun)
				}
			})
		}),
	}
	changeFlags(c, &q.DryRun, &q.Shorten)
	return c
}

// parseHostLabels puts the arguments of the command into q.
func parseHostLabels(c *cobra.Command, args []string, q *adminv1.LabelHostRequest) error {
	q.Name, q.Set = args[0], map[string]string{}
	for _, arg := range args[1:] {
		if key, value, ok := strings.Cut(arg, "="); ok {
			q.Set[key] = value
		} else if key, ok := strings.CutSuffix(arg, "-"); ok {
			q.Remove = append(q.Remove, key)
		} else {
			return usage(c, "KEY=VALUE sets a label, KEY- removes it", "%q is neither KEY=VALUE nor KEY-", arg)
		}
	}
	return nil
}

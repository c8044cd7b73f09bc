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
	q := &adminv1.LabelHostRequest{Set: map[string]string{}}
	c := &cobra.Command{
		Use: "label HOST [KEY=VALUE | KEY-]...", Short: "show, set or remove the labels by which policies choose a host", Args: argsOrMore("HOST"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q.Name = args[0]
			for _, arg := range args[1:] {
				if key, value, ok := strings.Cut(arg, "="); ok {
					q.Set[key] = value
				} else if key, ok := strings.CutSuffix(arg, "-"); ok {
					q.Remove = append(q.Remove, key)
				} else {
					return usage(c, "KEY=VALUE sets a label, KEY- removes it", "%q is no label", arg)
				}
			}
			r, err := ask(c.Context(), a, (*admin.Client).LabelHost, q)
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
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

package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
)

func siteChecklist(a *app) *cobra.Command {
	var dismiss, restore string
	c := &cobra.Command{
		Use: "checklist", Short: "show what is left to set up and prove, or dismiss an item", Args: args(),
		Long: `Shows the checklist of the console's overview, which "redoubt doctor" reports too. Its items are
` + strings.Join(checklist.Items, ", ") + `. Open items do not change the exit code.

Dismiss an item that this site will do without. That applies to all nodes and people.`,
		Example: "  redoubt site checklist\n  redoubt site checklist --dismiss archive",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if dismiss != "" && restore != "" {
				return usage(c, "run the command once for each item", "--dismiss cannot be used with --restore")
			}
			if name := cmp.Or(dismiss, restore); name != "" {
				q := &adminv1.DismissChecklistItemRequest{Name: name, Restore: restore != ""}
				return askAndShow(c.Context(), a, (*admin.Client).DismissChecklistItem, q, func(w io.Writer, _ *adminv1.DismissChecklistItemResponse) {
					if q.Restore {
						fmt.Fprintf(w, "The item %s is on the checklist.\n", name)
					} else {
						fmt.Fprintf(w, "The item %s is dismissed. To undo that, run: redoubt site checklist --restore %[1]s\n", name)
					}
				})
			}
			effect.Note(c.Context(), false)
			r, err := ask(c.Context(), a, (*admin.Client).Diagnose, &adminv1.DiagnoseRequest{Checklist: true})
			if err == nil {
				r.Findings, err = doctor.Findings(r.Findings).Items()
			}
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) { printChecklist(w, r.Findings) })
		}),
	}
	c.Flags().StringVar(&dismiss, "dismiss", "", "stop reminding of `ITEM`")
	c.Flags().StringVar(&restore, "restore", "", "undo the dismissal of `ITEM`")
	return c
}

func printChecklist(w io.Writer, items doctor.Findings) {
	for _, f := range items {
		printBeside(w, fmt.Sprintf("%-9s %-8s ", oneLine(f.Item.State), oneLine(f.Item.Name)), f.Text)
		if f.Item.State == checklist.Open {
			printBeside(w, fmt.Sprintf("%19s", ""), "fix: "+f.Fix)
		}
	}
}

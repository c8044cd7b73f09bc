package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func setGroupCommand(a *app) *cobra.Command {
	var f groupFlags
	r := &adminv1.ChangeGroupRequest{}
	c := &cobra.Command{
		Use: "set GROUP [KEY=VALUE...]", Short: "change settings and labels of a group, while it is used", Args: argsOrMore("GROUP"),
		Long: `Changes a group that a command has made, at its host. Its clients stay connected. All that is
said is applied, or nothing. What is set here goes before a site policy, until it is unset.
"redoubt config show GROUP --all" lists the keys; a list is written as a,b.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			r.Group = args[0]
			if r.Settings, err = assignments(c, args[1:]); err != nil {
				return err
			}
			if r.Labels, err = assignments(c, f.labels); err != nil {
				return err
			}
			if len(r.Settings)+len(r.Labels)+len(r.Unset)+len(r.Unlabel) == 0 {
				return usage(c, "give KEY=VALUE, --unset, --label or --unlabel", "nothing is to be changed")
			}
			o, err := ask(c.Context(), a, (*admin.Client).ChangeGroup, r)
			if err != nil {
				return err
			}
			return a.show(o, func(w io.Writer) { printConfigured(w, o.Group, false) })
		}),
	}
	f.declareLabels(c)
	c.Flags().StringSliceVar(&r.Unset, "unset", nil, "a `KEY` that the policy or the default says from now on")
	c.Flags().StringSliceVar(&r.Unlabel, "unlabel", nil, "the `KEY` of a label to take away")
	return c
}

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
		Use: "set GROUP [KEY=VALUE...]", Short: "change a group's settings and labels while it is in use", Args: argsOrMore("GROUP"),
		Long: `Run it on the host, or on a node with --host. Either all changes are applied or none. A value set
here overrides site policies until you unset it.
"redoubt config show GROUP --all" lists the keys. Write a list as
a,b. The command does not work for groups in the configuration file.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			r.Group = args[0]
			if r.Settings, err = assignments(c, args[1:]); err != nil {
				return err
			}
			if r.Labels, err = assignments(c, f.labels); err != nil {
				return err
			}
			if len(r.Settings)+len(r.Labels)+len(r.Unset)+len(r.Unlabel) == 0 {
				return usage(c, "give KEY=VALUE, --unset, --label or --unlabel", "no setting or label to change was given")
			}
			if err := a.checkHostFlag(c.Context(), r.Host); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).ChangeGroup, r, func(w io.Writer, o *adminv1.ChangeGroupResponse) { printConfigured(w, o.Group, false) })
		}),
	}
	f.declareLabels(c)
	c.Flags().StringSliceVar(&r.Unset, "unset", nil, "return `KEY` to the value from the policy, or to its default")
	c.Flags().StringSliceVar(&r.Unlabel, "unlabel", nil, "remove the label `KEY`")
	hostFlag(c, &r.Host)
	return c
}

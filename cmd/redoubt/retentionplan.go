package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func retentionPlanCommand(a *app) *cobra.Command {
	var policy string
	c := &cobra.Command{
		Use: "plan GROUP", Short: "preview which recovery points a retention policy keeps and prunes", Args: args("GROUP"),
		Long: `Shows what the group's policy, or the one in --policy, would keep and prune now, and forecasts whether the
nodes have enough free space. It changes nothing.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).PlanRetention, &adminv1.PlanRetentionRequest{Group: args[0], Policy: policy}, printRetentionPlan)
		}),
	}
	c.Flags().StringVar(&policy, "policy", "", "preview this retention policy instead of the group's current one")
	return c
}

func printRetentionPlan(w io.Writer, r *adminv1.PlanRetentionResponse) {
	fmt.Fprintf(w, "policy %s, if applied at %s\n\n", r.Policy, stamp(r.Now))
	t := newTable(w, "KEEP", "POINTS")
	for _, k := range r.Keep {
		t.row(k.Reason, number(k.Points))
	}
	t.flush()
	fmt.Fprintln(w)
	t = newTable(w, "DROP", "POINTS", "OLDEST", "NEWEST")
	for _, d := range r.Drop {
		t.row(d.Reason, number(d.Points), stamp(d.Oldest), stamp(d.Newest))
	}
	t.flush()
	fmt.Fprintf(w, "pruning would free at most %s\n\n", iec(r.FreesAtMostBytes))
	printTiers(w, r.Tiers)
	fmt.Fprintln(w)
	printForecast(w, r)
}

func printForecast(w io.Writer, r *adminv1.PlanRetentionResponse) {
	if r.FreeBytes == 0 {
		fmt.Fprintln(w, "free space   none, because a node is full; see redoubt node list")
		fmt.Fprintln(w, "forecast     the node stores new writes again once pruning has freed enough; then repeat this command")
		return
	}
	fmt.Fprintf(w, "free space   %s on the nodes\n", iec(r.FreeBytes))
	switch {
	case r.GrowthBytesPerDay == 0 && (len(r.Tiers) == 0 || r.Tiers[len(r.Tiers)-1].Points == 0): // none is older than the policy
		fmt.Fprintln(w, "forecast     the group is too new to estimate how fast its stored data grows")
	case r.GrowthBytesPerDay == 0:
		fmt.Fprintln(w, "forecast     the recovery points already span the policy's whole retention period")
	case r.ShortAt != nil:
		fmt.Fprintf(w, "forecast     stored data grows by %s a day, and the policy needs %s more: free space runs out at %s, when the oldest recovery point is %s old\n",
			iec(uint64(r.GrowthBytesPerDay)), iec(r.NeedsBytes), stamp(r.ShortAt), span(time.Duration(r.ShortReachSeconds*float64(time.Second))))
	default:
		fmt.Fprintf(w, "forecast     stored data grows by %s a day, and the policy needs %s more: there is enough free space\n", iec(uint64(r.GrowthBytesPerDay)), iec(r.NeedsBytes))
	}
}

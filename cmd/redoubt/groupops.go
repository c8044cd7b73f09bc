package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func pauseCommand(a *app) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "pause GROUP", Short: "pause replication; the host's journal keeps the new writes", Args: args("GROUP"),
		Long: `The pause lasts until "redoubt group resume", even across restarts. The disks stay in use, and
existing recovery points can be opened. "redoubt status" shows how long the journal's free space
will last. After a failover, the command pauses reverse replication.

Run it at either site. On the host it takes effect at once, even if the secondary site is
unreachable.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).PauseGroup, &adminv1.PauseGroupRequest{Group: args[0], Reason: reason}, func(w io.Writer, r *adminv1.PauseGroupResponse) {
				printOutcome(w, r.Outcome)
				if r.JournalLastsSeconds != nil {
					fmt.Fprintf(w, "the journal will be full in about %s\n", span(time.Duration(*r.JournalLastsSeconds*float64(time.Second))))
				}
			})
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` that \"redoubt status\" shows as the reason")
	return c
}

func resumeCommand(a *app) *cobra.Command {
	var clients bool
	c := groupCall(a, "resume GROUP", "resume paused replication, or readmit NBD clients after a failover",
		`After a failover or failback, NBD clients that use TCP or run in a container are refused if one from
before could still be running. Stop or restart all of them, and then run this command with --clients
on the computer that they connect to. An old client that still runs would corrupt the disk.`, (*admin.Client).ResumeGroup,
		func(g string) *adminv1.ResumeGroupRequest {
			return &adminv1.ResumeGroupRequest{Group: g, Clients: clients}
		},
		func(w io.Writer, r *adminv1.ResumeGroupResponse) {
			if r.Outcome == nil {
				fmt.Fprintln(w, "clients that use TCP or run in a container are admitted")
				return
			}
			printOutcome(w, r.Outcome)
		})
	c.Flags().BoolVar(&clients, "clients", false, "readmit unidentified NBD clients, and leave replication as it is")
	return c
}

func protectCommand(a *app) *cobra.Command {
	return groupCall(a, "protect GROUP", "replicate an unprotected group again",
		`Starts a new epoch with a full copy of the disks. Existing recovery points can still be opened.
New ones appear when the copy finishes.`, (*admin.Client).ProtectGroup,
		func(g string) *adminv1.ProtectGroupRequest { return &adminv1.ProtectGroupRequest{Group: g} },
		func(w io.Writer, r *adminv1.ProtectGroupResponse) { printOutcome(w, r.Outcome) })
}

func unprotectCommand(a *app) *cobra.Command {
	r := &adminv1.UnprotectGroupRequest{}
	c := &cobra.Command{
		Use: "unprotect GROUP", Short: "stop replicating a group; the host continues to serve its disks", Args: args("GROUP"),
		Long: `Run it at either site. The host's journal no longer keeps writes for replication. Existing
recovery points stay. "redoubt group protect" starts replication again.

--delete-points must be run on a node. You can also use it on a group that is already unprotected.
It is refused
while the group has a hold or an open test failover. Branches saved on the host become
unreadable, so export them first. Afterwards another host can use the group's name. If the site
delays deletions, the points stay until the request is due; see "redoubt request list".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group = args[0]
			return askAndShow(c.Context(), a, (*admin.Client).UnprotectGroup, r, func(w io.Writer, o *adminv1.UnprotectGroupResponse) {
				printOutcome(w, o.Outcome)
				if o.Held != nil {
					fmt.Fprintln(w, "the recovery points stay until the request has run; protecting the group again before then cancels their deletion")
				} else if r.DeletePoints {
					fmt.Fprintf(w, "deleting %d segments (%s in total on all nodes); run redoubt status %s to see the progress\n", o.DeletedSegments, iec(o.DeletedBytes), args[0])
					fmt.Fprintln(w, "any branches saved on the protected host become unreadable, because they need data from the deleted recovery points")
				}
			})
		}),
	}
	c.Flags().BoolVar(&r.DeletePoints, "delete-points", false, "delete all recovery points of the group")
	c.Flags().BoolVar(&r.Alone, "alone", false, "on the host: do not wait for the secondary site to confirm, because it is lost or unreachable")
	c.Flags().StringVar(&r.Reason, "reason", "", "`TEXT` that \"redoubt status\" shows as the reason")
	return c
}

func forgetCommand(a *app) *cobra.Command {
	return groupCall(a, "forget GROUP", "make the secondary site forget a group whose recovery points have been deleted",
		`Run it on a node, after "redoubt group unprotect GROUP --delete-points" has finished on all
nodes. If a host still protects a group of that name, the group is created again.`, (*admin.Client).ForgetGroup,
		func(g string) *adminv1.ForgetGroupRequest { return &adminv1.ForgetGroupRequest{Group: g} },
		func(w io.Writer, r *adminv1.ForgetGroupResponse) {
			if r.Held != nil {
				fmt.Fprintln(w, "the group will be removed from the catalog after its recovery points have been deleted")
				return
			}
			fmt.Fprintln(w, "removed the group from the catalog")
		})
}

func printOutcome(w io.Writer, o *adminv1.GroupOutcome) {
	if !o.GetAgreed() {
		fmt.Fprintf(w, "the group is %s on this host, in epoch %d; the secondary site is unreachable and will be notified at the next contact\n", o.GetState(), o.GetEpoch())
		return
	}
	fmt.Fprintf(w, "%s, epoch %d\n", o.GetState(), o.GetEpoch())
}

// standing says what operators decided about a group's replication.
func standing(g *adminv1.Group) (out []string) {
	s := g.GetStanding()
	if s.GetSince() != nil {
		line := fmt.Sprintf("%s since %s by %s", g.State, stamp(s.Since), events.Name(s.By))
		if s.Reason != "" {
			line += ": " + s.Reason
		}
		out = append(out, line)
	}
	if s.GetUntold() != "" {
		out = append(out, fmt.Sprintf("the secondary site has not received the %s request yet", s.Untold))
	}
	if d := s.GetDeletion(); len(d.GetNodesLeft()) > 0 {
		out = append(out, fmt.Sprintf("deleting %d segments (%s); the nodes %v have not finished yet", d.Segments, iec(d.Bytes), d.NodesLeft))
	}
	if l := g.GetJournal(); l.GetLastsSeconds() > 0 && g.State == states.Paused {
		out = append(out, fmt.Sprintf("the journal will be full in about %s", span(time.Duration(*l.LastsSeconds*float64(time.Second)))))
	}
	return out
}

// toldElsewhere are reasons for a group's health that concerns words by itself,
// with figures.
var toldElsewhere = []*health.Kind{health.Failed, health.Silent, health.Degraded, health.Kept, health.Fenced, health.Overflow, health.CheckFailed, health.Gap}

// worries are the reasons for a group's health, but for those of the whole node n,
// which are told once.
func worries(n *adminv1.NodeInfo, g *adminv1.Group) (out []string) {
	for _, r := range slices.Concat(g.GetHealth().GetReasons(), g.GetHealth().GetNotices()) {
		ofNode := slices.ContainsFunc(slices.Concat(n.GetHealth().GetReasons(), n.GetHealth().GetNotices()), func(x *adminv1.HealthReason) bool { return x.Code == r.Code && x.Text == r.Text })
		if told := (health.Reason{Code: r.Code}).Is(toldElsewhere...) && r.ReportedBy == ""; !told && !ofNode {
			out = append(out, worry(r))
		}
	}
	return out
}

func worry(r *adminv1.HealthReason) string {
	line := fmt.Sprintf("%s: %s", strings.ToLower(r.Level), r.Text)
	if r.Hint != "" {
		line += " (" + r.Hint + ")"
	}
	return line
}

package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

func requestCommand(a *app) *cobra.Command {
	return parent("request", "list and undo the deletions and changes that wait for a delay or for approval", requestList(a), requestShow(a), requestCancel(a))
}

func requestList(a *app) *cobra.Command {
	q := &adminv1.ListRequestsRequest{}
	c := &cobra.Command{
		Use: "list [GROUP]", Short: "list the pending requests", Args: args("[GROUP]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q.Group = optional(args, 0)
			return askAndShow(c.Context(), a, (*admin.Client).ListRequests, q, func(w io.Writer, r *adminv1.ListRequestsResponse) {
				if len(r.Requests) == 0 {
					fmt.Fprintln(w, "no requests are pending")
					return
				}
				printRequests(w, r.Requests)
			})
		}),
	}
	c.Flags().BoolVar(&q.Ended, "all", false, "also list the most recent requests that have ended")
	return c
}

func printRequests(w io.Writer, list []*adminv1.HeldRequest) {
	t := newTable(w, "REQUEST", "STATE", "DUE", "BY", "ACTION")
	for _, r := range list {
		t.row(r.Id, requestState(r), stamp(r.Due), events.Name(r.By), r.Summary)
	}
	t.flush()
}

func requestState(r *adminv1.HeldRequest) string {
	switch {
	case r.ApprovalsMissing == 1:
		return "needs 1 approval"
	case r.ApprovalsMissing > 1:
		return fmt.Sprintf("needs %d approvals", r.ApprovalsMissing)
	case r.State == "pending" && r.Repeat:
		return "approved"
	}
	return r.State
}

// requestLines describes a request in full.
func requestLines(r *adminv1.HeldRequest) (lines []string) {
	add := func(label, value string, show bool) {
		if show {
			lines = append(lines, fmt.Sprintf("%-9s %s", label, value))
		}
	}
	add("request", r.Id+" ("+requestState(r)+")", true)
	add("action", r.Summary, true)
	add("call", strings.TrimSpace(r.Method+" "+r.Details), true)
	add("by", events.Name(r.By)+", "+stamp(r.Created), true)
	add("agreed", strings.Join(r.Agreed, ", "), len(r.Agreed) > 0)
	add("approvers", strings.Join(r.MayApprove, ", "), len(r.MayApprove) > 0)
	add("due", stamp(r.Due), r.Due != nil)
	add("skip", strings.Join(r.AgreedToSkip, ", ")+" agreed to skip the delay", len(r.AgreedToSkip) > 0)
	add("expires", stamp(r.Expires), r.ApprovalsMissing > 0 || r.Repeat && r.Expires != nil)
	add("ended", stamp(r.Ended), r.Ended != nil)
	add("result", r.Result, r.Result != "")
	return lines
}

func requestShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show ID", Short: "show exactly what a request will do, or how it ended", Args: args("ID"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListRequests, &adminv1.ListRequestsRequest{Id: args[0]}, func(w io.Writer, r *adminv1.ListRequestsResponse) {
				for _, x := range r.Requests {
					fmt.Fprintln(w, strings.Join(requestLines(x), "\n"))
				}
			})
		}),
	}
}

func requestCancel(a *app) *cobra.Command {
	q := &adminv1.CancelRequestRequest{}
	c := &cobra.Command{
		Use: "cancel [ID]", Short: "undo a pending deletion, or refuse a request for approval", Args: args("[ID]"),
		Long: "Any operator or keeper can cancel any request, except one to revoke or sign out that person.\nCancelling never waits and never needs approval.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if q.Id = optional(args, 0); q.All == (q.Id != "") {
				return usage(c, "to see the IDs, run redoubt request list", "give either an ID or --all")
			}
			return askAndShow(c.Context(), a, (*admin.Client).CancelRequest, q, func(w io.Writer, r *adminv1.CancelRequestResponse) {
				for _, x := range r.Requests {
					fmt.Fprintf(w, "cancelled request %s to %s\n", x.Id, x.Summary)
				}
				if len(r.Requests) == 0 {
					fmt.Fprintln(w, "no requests are pending")
				}
			})
		}),
	}
	c.Flags().BoolVar(&q.All, "all", false, "cancel every pending request")
	c.Flags().StringVar(&q.Reason, "reason", "", "`TEXT` for the event log")
	return c
}

func approveCommand(a *app) *cobra.Command {
	var skip bool
	c := &cobra.Command{
		Use: "approve ID", Short: "approve another person's request", Args: args("ID"),
		Long: `You must be one of the site's approvers, and use your own certificate (--server and --identity).
On a terminal, the command first shows the request and asks for confirmation. The approval is valid
for this request only, and only once. To refuse a request, run "redoubt request cancel ID".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).ApproveRequest, &adminv1.ApproveRequestRequest{Id: args[0], SkipDelay: skip})
			if err != nil {
				return err
			}
			x := r.GetRequest()
			if skip && len(x.AgreedToSkip) == 0 {
				return &redoubt.Error{Op: "skip the delay of request", Object: x.Id, Err: fmt.Errorf("the node is too old, and has only approved the request: %w", redoubt.ErrVersion), Hint: "upgrade all nodes first"}
			}
			next := "It will run in a few seconds."
			switch {
			case int(x.ApprovalsMissing) > len(x.MayApprove):
				next = "Too few approvers are left for it to run; " + requests.ApproversLostHint + "."
			case skip && x.Due != nil:
				next = "To skip its delay, one of " + strings.Join(x.MaySkipDelay, ", ") + " must also approve it with --skip-delay."
			case x.ApprovalsMissing > 0:
				next = "It also needs the approval of one of " + strings.Join(x.MayApprove, ", ") + "."
			case x.Repeat:
				next = "Its author can now run the command again."
			case x.Due != nil:
				next = "It is due at " + stamp(x.Due) + "."
			}
			return a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "Approved request %s of %s to %s. %s\n", x.Id, events.Name(x.By), x.Summary, next)
			})
		}),
	}
	c.Flags().BoolVar(&skip, "skip-delay", false, "also agree to run the request without its delay; two approvers must do so, and retention locks still apply")
	return c
}

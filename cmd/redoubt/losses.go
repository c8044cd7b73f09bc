package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

type lossFunc func(a *app, c *cobra.Command, args []string) ([]string, error)

// unreadableBranches is a consequence of deleting a group's points: a branch holds only the writes
// after one of them.
const unreadableBranches = "branches saved on the protected host become unreadable, because they need data from the deleted recovery points"

// maxGroupsCounted limits for how many groups a question counts the points.
const maxGroupsCounted = 20

func flagIsTrue(c *cobra.Command, name string) bool { return c.Flag(name).Value.String() == "true" }

// dated returns a time with its age.
func dated(t *timestamppb.Timestamp) string {
	if t == nil {
		return "an unknown time"
	}
	return fmt.Sprintf("%s (%s ago)", t.AsTime().Format(time.RFC3339), age(timestamppb.Now(), t))
}

// tally adds up recovery points or runs.
type tally struct {
	count  uint64
	oldest *timestamppb.Timestamp
}

func (p *tally) add(count uint64, oldest *timestamppb.Timestamp) {
	p.count += count
	if oldest != nil && (p.oldest == nil || oldest.AsTime().Before(p.oldest.AsTime())) {
		p.oldest = oldest
	}
}

func (p tally) asPoints() string {
	if p.count == 0 {
		return "no recovery points"
	}
	return fmt.Sprintf("%d recovery points, the oldest from %s", p.count, dated(p.oldest))
}

func unprotectLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	if !flagIsTrue(c, "delete-points") {
		return nil, nil
	}
	lines := []string{"This deletes the whole history of " + args[0] + "; " + unreadableBranches + "."}
	kept, err := ask(c.Context(), a, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: args[0]})
	if err != nil {
		return lines, err
	}
	var points tally
	for _, tier := range kept.Tiers {
		points.add(tier.Points, tier.Oldest)
	}
	lines = append(lines, fmt.Sprintf("  %s; pinned points: %d", points.asPoints(), len(kept.Pins)))
	branches, err := ask(c.Context(), a, (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: args[0]})
	if err != nil {
		return lines, err
	}
	for _, b := range branches.Branches {
		if b.KeptBy != "history" {
			lines = append(lines, "  "+describeBranch(b)+"; to save it first: redoubt export --to FILE "+args[0]+"/DISK --branch "+b.Id)
		}
	}
	if branches.SourceError != "" {
		lines = append(lines, "  the protected host may have more branches, but they cannot be listed: "+branches.SourceError)
	}
	return lines, nil
}

func describeBranch(b *adminv1.Branch) string {
	return fmt.Sprintf("branch %s on %s: %d writes, %s, last written at %s", b.Id, b.KeptBy, b.Records, iec(b.Bytes), dated(b.LastTime))
}

func branchLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	r, err := ask(c.Context(), a, (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: args[0]})
	if err != nil {
		return nil, err
	}
	for _, b := range r.Branches {
		if b.Id == args[1] {
			return []string{"This deletes the only copy of " + describeBranch(b) + "."}, nil
		}
	}
	if r.SourceError != "" {
		return nil, errors.New(r.SourceError)
	}
	return nil, nil
}

func forgetLoss(_ *app, _ *cobra.Command, args []string) ([]string, error) {
	return []string{"This deletes the site's record of " + args[0] + ", including who unprotected it and when."}, nil
}

func retentionLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	next, err := timeline.ParsePolicy(args[1])
	if err != nil {
		return nil, nil // the node refuses it, too
	}
	kept, err := ask(c.Context(), a, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: args[0]})
	if err != nil {
		return nil, err
	}
	if current, err := timeline.ParsePolicy(kept.Policy); err != nil || !policy.Shortens(current, next) {
		return nil, err
	}
	return a.shorteningLoss(c.Context(), []*adminv1.PolicyChange{{Group: args[0], From: kept.Policy, To: args[1], Shortens: true}})
}

// policyLoss makes a dry run of a call, and describes its changes of site policies that lock groups
// or shorten their retention.
func policyLoss[Req any, Resp interface {
	GetChanges() []*adminv1.PolicyChange
}](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), dryRun Req) ([]string, error) {
	r, err := ask(ctx, a, call, dryRun)
	if err != nil {
		return nil, err
	}
	locks := a.policyLockCosts(ctx, r.GetChanges())
	lines, err := a.shorteningLoss(ctx, r.GetChanges())
	return append(locks, lines...), err
}

// shorteningLoss describes the changes that shorten a group's retention.
func (a *app) shorteningLoss(ctx context.Context, changes []*adminv1.PolicyChange) (lines []string, _ error) {
	changes = slices.DeleteFunc(changes, func(c *adminv1.PolicyChange) bool { return !c.Shortens })
	for i, change := range changes {
		if i == maxGroupsCounted {
			return append(lines, fmt.Sprintf("This also shortens the retention of %d more groups; --dry-run lists them.", len(changes)-i)), nil
		}
		lines = append(lines, fmt.Sprintf("This shortens the retention of %s from %s to %s.", change.Group, change.From, change.To))
		plan, err := ask(ctx, a, (*admin.Client).PlanRetention, &adminv1.PlanRetentionRequest{Group: change.Group, Policy: change.To})
		if err != nil {
			return lines, err
		}
		var points tally
		for _, drop := range plan.Drop {
			points.add(drop.Points, drop.Oldest)
		}
		lines = append(lines, "  deleted immediately: "+points.asPoints())
	}
	return lines, nil
}

func unpinLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	kept, err := ask(c.Context(), a, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: args[0]})
	for _, p := range kept.GetPins() {
		if p.Name == args[1] && p.Kind != "hold" {
			return []string{fmt.Sprintf("This pin was set by %s. Once it is removed, the retention policy may delete recovery point %s, written at %s.", events.Name(p.By), position(p.Position), dated(p.Time))}, nil
		}
	}
	return nil, err
}

// mayShorten reports whether a command with changeFlags is allowed to shorten retention.
func mayShorten(c *cobra.Command) bool { return flagIsTrue(c, "shorten") && !flagIsTrue(c, "dry-run") }

func policyPutLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	if !mayShorten(c) {
		return nil, nil
	}
	if info, err := os.Stat(args[0]); args[0] == "-" || err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("the policy's effect cannot be previewed when it is read from standard input or a pipe")
	}
	text, err := readPolicy(args[0])
	if err != nil {
		return nil, nil // the command fails in the same way
	}
	return policyLoss(c.Context(), a, (*admin.Client).PreviewPolicy, &adminv1.PreviewPolicyRequest{Text: text})
}

func policyDeleteLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	if !mayShorten(c) {
		return nil, nil
	}
	return policyLoss(c.Context(), a, (*admin.Client).DeletePolicy, &adminv1.DeletePolicyRequest{Name: args[0], DryRun: true})
}

func policyAcceptLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	if flagIsTrue(c, "dry-run") {
		return nil, nil
	}
	return policyLoss(c.Context(), a, (*admin.Client).AcceptPolicy, &adminv1.AcceptPolicyRequest{Groups: args, DryRun: true})
}

func hostLabelLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	q := &adminv1.LabelHostRequest{DryRun: true}
	if !mayShorten(c) || parseHostLabels(c, args, q) != nil {
		return nil, nil
	}
	return policyLoss(c.Context(), a, (*admin.Client).LabelHost, q)
}

func spoolLoss(a *app, c *cobra.Command, args []string) (lines []string, _ error) {
	if !flagIsTrue(c, "force") {
		return nil, nil
	}
	st, err := ask(c.Context(), a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	for _, relay := range st.GetRelays() {
		for _, s := range relay.Spools {
			if s.Host+"/"+s.Group == args[0] && s.HeldLsn > s.CommittedLsn {
				lines = append(lines, fmt.Sprintf("This deletes what may be the only copy of %d writes of %s (%s); the oldest write was made %s ago.",
					s.HeldLsn-s.CommittedLsn, args[0], iec(s.Bytes), spanOf(s.GetDelivery().GetLagSeconds())))
			}
		}
	}
	return lines, err
}

func planLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	r, err := ask(c.Context(), a, (*admin.Client).GetPlan, &adminv1.GetPlanRequest{Name: args[0]})
	if err != nil {
		return nil, err
	}
	line := "This deletes plan " + args[0]
	var runs tally
	for _, run := range r.GetPlan().GetRuns() {
		runs.add(1, run.Started)
	}
	if runs.count > 0 {
		line += fmt.Sprintf(" and the records of %d runs, the oldest from %s", runs.count, dated(runs.oldest))
	}
	return []string{line + "."}, nil
}

// failoverWritesLoss describes the writes to a failover that is not committed.
func failoverWritesLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	_, g, err := a.findGroup(c.Context(), args[0])
	if err != nil {
		return nil, err
	}
	if p := g.GetPromotion(); p != nil && !p.Committed && states.Writer(g.Writer).IsNode() {
		return []string{fmt.Sprintf("This removes from production what was written to %s on %s since the failover at %s. Those writes remain as recovery points until retention prunes them.", args[0], p.Node, dated(p.Promoted))}, nil
	}
	return nil, nil
}

// changeLoss describes the production disks that a change of the recovery point replaces.
func changeLoss(a *app, c *cobra.Command, args []string) ([]string, error) {
	_, g, err := a.findGroup(c.Context(), args[0])
	if err != nil || !states.Writer(g.Writer).IsNode() {
		return nil, err
	}
	return []string{fmt.Sprintf("This disconnects the clients of %s on %s, and replaces the disks that are in use since the failover at %s.", args[0], g.Writer, dated(g.GetPromotion().GetPromoted()))}, nil
}

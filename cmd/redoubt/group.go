package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func groupCommand(a *app) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "list the groups", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}, printGroups)
		}),
	}
	show := &cobra.Command{
		Use: "show GROUP", Short: "show the details of a group", Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			st, g, err := a.findGroup(c.Context(), args[0])
			if err != nil {
				return err
			}
			return a.show(g, func(w io.Writer) { printGroup(w, st.GetNode(), g) })
		}),
	}
	return parent("group", "manage groups of disks that are recovered together", list, show, createGroupCommand(a), adoptGroupCommand(a), setGroupCommand(a), deleteGroupCommand(a), pauseCommand(a), resumeCommand(a), unprotectCommand(a), protectCommand(a), forgetCommand(a))
}

func printGroup(w io.Writer, n *adminv1.NodeInfo, g *adminv1.Group) {
	fields(w,
		"group", g.Id+" ("+g.Uuid+"), local role "+g.Role,
		"state", g.State,
		"health", g.GetHealth().GetLevel(),
		"allowed operations", strings.Join(g.AllowedOperations, ", "),
		"epoch", number(g.Epoch),
		"lineage", lineage(g.Lineage),
		"writer", g.Writer,
		"owner", g.Owner,
		"source", strings.TrimSpace(g.Source+" "+g.SourceAddress),
		"head", join(position(g.Head), stamp(g.HeadTime)),
		"durable", number(g.DurableLsn),
		"applied", number(g.AppliedLsn),
		"replicated", join(position(g.Committed), stamp(g.CommittedTime)),
		"lag", rpo(g),
		"RPO target", rpoTarget(g),
		"first recoverable LSN", number(g.BaselineLsn),
		"journal", journalUse(g.Journal),
		"link", link(g.Link),
		"redundancy", redundancy(g.Redundancy),
		"verified", verifyNote(g.Verify, n.GetNow().AsTime()),
		"promoted", promotion(g.Promotion),
		"loss receipt", receiptNote(g),
	)
	for _, line := range concerns(n, g) {
		fmt.Fprintln(w, line)
	}
	if len(g.Disks) > 0 {
		fmt.Fprintln(w)
		printDisks(w, g.Disks)
	}
	printShares(w, "iSCSI shares", g.Shares)
}

func lineage(fs []*adminv1.Fork) string {
	var out []string
	for _, f := range fs {
		if f.Parent == 0 {
			out = append(out, fmt.Sprintf("epoch %d", f.Epoch))
		} else {
			out = append(out, fmt.Sprintf("epoch %d from position %d:%d", f.Epoch, f.Parent, f.At))
		}
	}
	return strings.Join(out, ", ")
}

func join(parts ...string) string {
	var out []string
	for _, p := range parts {
		if p != "" {
			out = append(out, p)
		}
	}
	return strings.Join(out, ", ")
}

func journalUse(j *adminv1.Journal) string {
	if j == nil {
		return ""
	}
	return fmt.Sprintf("%s of %s used, starting at LSN %d", iec(j.UsedBytes), iec(j.MaxBytes), j.TailLsn)
}

func link(l *adminv1.Link) string {
	if l == nil || !l.Connected {
		return ""
	}
	return fmt.Sprintf("%s, %s of data sent as %s on the network", l.Peer, iec(l.RawBytes), iec(l.WireBytes))
}

func redundancy(r *adminv1.Redundancy) string {
	if r == nil {
		return ""
	}
	if r.Parity == 0 {
		return fmt.Sprintf("none (the site has one node), %d segments, %s stored", r.Segments, iec(r.StoredBytes))
	}
	return fmt.Sprintf("%d+%d shards, %d segments, %s stored", r.Data, r.Parity, r.Segments, iec(r.StoredBytes))
}

func promotion(p *adminv1.Promotion) string {
	if p == nil {
		return ""
	}
	state := "not committed"
	if p.Committed {
		state = "committed"
	}
	at := position(p.Position)
	if p.PointTime != nil {
		at += " (" + stamp(p.PointTime) + ")"
	}
	return fmt.Sprintf("recovery point %s opened as epoch %d on %s, %s", at, p.Epoch, p.Node, state)
}

func receiptNote(g *adminv1.Group) string {
	if !g.HasLossReceipt {
		return ""
	}
	return "redoubt failover receipt " + g.Id
}

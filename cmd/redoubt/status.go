package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func statusCommand(a *app) *cobra.Command {
	var watch bool
	var every time.Duration
	var count int
	c := &cobra.Command{
		Use: "status [GROUP]", Short: "show the state and health of this daemon, its groups and the cluster", Args: args("[GROUP]"),
		Long: `HEAD is the newest known write, and SAFE the newest write stored at the secondary site. LAG is the age of the
oldest unreplicated write (the RPO); "one-site" means that new writes exist only at the secondary site after a
failover. The lines below the table explain any HEALTH other than Normal. With snapshot capture, LAG is the
age of the newest snapshot at the secondary site.

--watch adds request rates and 99th-percentile latencies (P99). UNSHIPPED counts unreplicated writes,
UNAPPLIED is journal data not yet written to the images, COMMIT/S and RECORDS are journal commits per second
and records per commit, SHIPPED is the compressed replication rate, and LINK the measured capacity of the
link.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if !watch {
				return a.showStatus(c.Context(), optional(args, 0))
			}
			return a.watchStatus(c.Context(), optional(args, 0), every, count)
		}),
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the status until interrupted, and show I/O and replication rates")
	c.Flags().DurationVar(&every, "every", time.Second, "refresh interval for --watch")
	c.Flags().IntVar(&count, "count", 0, "with --watch, exit after this many refreshes (default: never)")
	return c
}

func (a *app) showStatus(ctx context.Context, group string) error {
	return askAndShow(ctx, a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: group}, func(w io.Writer, st *adminv1.GetStatusResponse) {
		var r *adminv1.ListExportsResponse
		if slices.ContainsFunc(st.Groups, func(g *adminv1.Group) bool { return g.Writer == states.NodeWriter(st.GetNode().GetName()) }) {
			r, _ = ask(ctx, a, (*admin.Client).ListExports, &adminv1.ListExportsRequest{Group: group}) // the status is useful without it
		}
		printStatus(w, st, hydrationLines(r.GetExports())...)
	})
}

func printStatus(w io.Writer, st *adminv1.GetStatusResponse, notes ...string) {
	n := st.GetNode()
	printNote(w, "%s (%s), version %s, up %s", n.GetName(), strings.Join(n.GetRoles(), " and "), n.GetVersion(), age(n.GetNow(), n.GetStarted()))
	if len(st.Groups) > 0 {
		fmt.Fprintln(w)
		printGroups(w, st)
	}
	for _, r := range slices.Concat(n.GetHealth().GetReasons(), n.GetHealth().GetNotices()) {
		printNote(w, "%s: %s", n.GetName(), worry(r))
	}
	printNotes(w, st, slices.Concat(notes, runLines(st.GetOperations())))
	if len(st.Cluster) > 0 || slices.Contains(n.GetRoles(), "target") {
		fmt.Fprintln(w)
		printNodes(w, st)
	}
}

// printNotes prints the lines below the table of groups, including those of plan runs, and the relays.
func printNotes(w io.Writer, st *adminv1.GetStatusResponse, runs []string) {
	for _, g := range st.Groups {
		for _, line := range concerns(st.GetNode(), g) {
			printNote(w, "%s: %s", g.Id, line)
		}
	}
	for _, line := range slices.Concat(runs, nodeConcerns(st.GetHealing())) {
		printNote(w, "%s", line)
	}
	printWays(w, st)
}

func printGroups(w io.Writer, st *adminv1.GetStatusResponse) {
	var rows [][]string
	for _, g := range st.Groups {
		journal := ""
		if j := g.GetJournal(); j != nil {
			journal = iec(j.UsedBytes) + " of " + iec(j.MaxBytes)
		}
		rows = append(rows, []string{g.Id, g.Role, g.State, g.GetHealth().GetLevel(), number(g.Epoch), g.Writer, g.Owner, position(g.Head), position(g.Committed), rpo(g), journal, rpoTarget(g)})
	}
	head := []string{"GROUP", "ROLE", "STATE", "HEALTH", "EPOCH", "WRITER", "OWNER", "HEAD", "SAFE", "LAG", "JOURNAL", "RPO-TARGET"}
	printTable(w, head, rows, []string{"RPO-TARGET"}, "EPOCH", "WRITER", "OWNER", "JOURNAL", "HEAD", "ROLE")
}

// rpo says how far the other site is behind, or that new writes are at one site only.
func rpo(g *adminv1.Group) string {
	seconds, oneSite := admin.RPO(g)
	if oneSite {
		return "one-site"
	}
	return lag(seconds)
}

// concerns says what an operator should know about a group beyond its row.
func concerns(n *adminv1.NodeInfo, g *adminv1.Group) []string {
	var out []string
	add := func(format string, v ...any) { out = append(out, fmt.Sprintf(format, v...)) }
	out = append(append(out, worries(n, g)...), standing(g)...)
	if m := g.GetMachine(); m.GetName() != "" && m.Host != "" {
		add("%s %s on %s: %s", machineNoun(m), m.Name, m.Host, m.State)
	} else if m.GetName() != "" {
		add("%s %s", machineNoun(m), m.Name)
	}
	if g.State == states.Copy {
		add("this is a recovered copy of the server, whose disks are at the secondary site; for their state, run redoubt status on a node")
	}
	if f := g.GetVmFailback(); f.GetActivity() != "" {
		add("failback to VM %s, by node %s: %s", f.Vm, f.Node, f.Activity)
	}
	for _, p := range g.Placements {
		if len(p.Evidence) > 0 {
			add("VM %s is %s: %s", p.Domain, p.State, strings.Join(p.Evidence, "; "))
		}
	}
	if c := g.GetCapture(); c.GetScan() != nil {
		add("capture: %s; reading the disks in full, %s", captureMode(c.IntervalSeconds), scanProgress(c.Scan))
	} else if c.GetUnreadBytes()+c.GetUncomparedBytes() > 0 {
		add("capture: %s; %s of changes remain to be read, and %s to be compared or copied", captureMode(c.IntervalSeconds), iec(c.UnreadBytes), iec(c.UncomparedBytes))
	} else if c != nil {
		add("capture: %s", captureMode(c.IntervalSeconds))
	}
	if g.Error != "" {
		add("FAILED: %s", g.Error)
		if g.Hint != "" {
			add("hint: %s", g.Hint)
		}
	}
	if j := g.GetJob(); j != nil {
		add("%s", jobLine(j))
		if j.Hint != "" && !hintInProgress(j) {
			add("hint: %s", j.Hint)
		}
	}
	out = slices.Concat(out, productionNotes(n, g.GetProduction()), overflowNotes(g))
	rebooting := slices.ContainsFunc(g.GetHealth().GetNotices(), func(r *adminv1.HealthReason) bool { return r.Code == health.ServerOff.Code })
	if g.ResyncReason != "" && !rebooting { // A server orders its own.
		add("RESYNCHRONISATION NEEDED: %s; new writes are not replicated until you run redoubt resync %s on a secondary node", g.ResyncReason, g.Id)
	}
	if l := g.GetDelays().GetLimit(); l != "" {
		add("replication is throttled by %s", l)
	}
	if c := g.GetCopy(); c.GetComparing() && !c.Complete && g.BaselineLsn == 0 {
		add("comparing the disks at both sites, %s of %s done (%s), %s differed; no recovery point yet", iec(c.DoneBytes), iec(c.TotalBytes), percent(c.DoneBytes, c.TotalBytes), iec(c.DifferingBytes))
	} else if c.GetComparing() && !c.Complete {
		add("resynchronising, %s of %s compared (%s), %s differed; earlier recovery points are kept", iec(c.DoneBytes), iec(c.TotalBytes), percent(c.DoneBytes, c.TotalBytes), iec(c.DifferingBytes))
	} else if c != nil && !c.Complete && c.TotalBytes == 0 {
		add("the first copy has not sent any data yet; no recovery point yet")
	} else if c != nil && !c.Complete {
		add("copying the disks, %s of %s done (%s); no recovery point yet", iec(c.DoneBytes), iec(c.TotalBytes), percent(c.DoneBytes, c.TotalBytes))
	}
	if l := g.GetLink(); l != nil && !l.Connected {
		seen := " since redoubtd was started"
		if l.LastContact != nil {
			seen = ", last contact " + age(n.GetNow(), l.LastContact) + " ago"
		}
		add("no contact with %s%s", otherSide(g), seen)
		if l.LastError != "" {
			add("last error: %s", l.LastError)
		}
	}
	if r := g.GetReverse(); r != nil {
		if r.InSync && r.Connected {
			add("reverse replication to %s is in sync; redoubt failback %s will need only a short pause", r.Peer, g.Id)
		} else {
			add("reverse replication to %s has copied %s", r.Peer, copiedBack(r))
		}
	}
	for _, s := range g.Shares {
		for _, session := range s.Sessions {
			add("iSCSI initiator %s is logged in to disk %s", session.Initiator, s.Disk)
		}
	}
	if b := g.GetBookmarks(); b.GetFrozenSince() != nil {
		add("applications have been frozen for %s to take a bookmark", age(n.GetNow(), b.FrozenSince))
	} else if b.GetError() != "" {
		add("problem with the last bookmark: %s", b.Error)
	}
	if c := g.GetLastCheck(); c != nil && !c.Passed && !c.NotRun {
		add("the last recovery check FAILED: %s, at recovery point %s; for details, run redoubt check receipt %s", c.Script, position(&adminv1.Position{Epoch: c.Epoch, Lsn: c.Lsn}), g.Id)
	}
	if g.ReadOnly {
		add("read-only: %s", g.ReadOnlyReason)
	}
	if n := g.GetRedundancy().GetAcceptedSegments(); n > 0 {
		add("accepted loss: older recovery points that need the lost parts of %d segments cannot be read completely", n)
	}
	if r := g.GetRedundancy(); r != nil && r.DegradedSegments > 0 {
		add("degraded: %d of %d segments lack some of their %d+%d shards", r.DegradedSegments, r.Segments, r.Data, r.Parity)
		if r.LostSegments > 0 {
			add("%d of these segments cannot be recovered in full: too few of their shards are intact", r.LostSegments)
			for _, reason := range g.GetHealth().GetReasons() {
				if reason.Code == health.SegmentsLost.Code && reason.ReportedBy == "" {
					add("hint: %s", reason.Hint)
				}
			}
		}
		if r.BareSegments > r.LostSegments {
			add("%d of these segments have no redundancy: losing one more shard would make them unrecoverable", r.BareSegments-r.LostSegments)
		}
	}
	if note := keptNote(g.GetJournal(), g.GetCommitted().GetLsn()); note != "" && g.Role == states.RoleSource && g.GetJournal().GetWholeLsn() > 0 {
		add("%s", note)
	}
	if v := g.GetVerify(); v.GetRunning() || v.GetError() != "" || v.GetLast().GetDifferingBlocks() > 0 {
		add("verification: %s", verifyNote(v, n.GetNow().AsTime()))
	} else if v.GetLast() != nil {
		add("verified %s ago", span(n.GetNow().AsTime().Sub(v.Last.Finished.AsTime())))
	}
	if v := g.GetVerify(); v.GetTrust().GetState() == string(trust.InDoubt) && v.Suspicion == "" && v.GetLast().GetDifferingBlocks() == 0 {
		add("the disks are in doubt until they are verified again: %s", v.Trust.Cause) // Health shows the other doubts.
	}
	if note := proofNote(g.GetReverse()); note != "" {
		add("%s", note)
	}
	return out
}

// scanProgress says how far a full read of a captured machine's disks is.
func scanProgress(s *adminv1.ScanProgress) string {
	text := fmt.Sprintf("%s of %s done (%s)", iec(s.DoneBytes), iec(s.TotalBytes), percent(s.DoneBytes, s.TotalBytes))
	if s.RemainingSeconds > 0 {
		text += ", about " + lag(&s.RemainingSeconds) + " left"
	}
	return text
}

func otherSide(g *adminv1.Group) string {
	switch {
	case g.GetLink().GetPeer() != "":
		return g.GetLink().GetPeer()
	case g.Role == states.RoleTarget:
		return "the protected host"
	}
	return "the secondary site"
}
